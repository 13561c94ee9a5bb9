// The page's state: the chosen files, the language, and the report on exactly these files.

import type { Cause } from "../errors.ts";
import { readFiles } from "../files/read.ts";
import { type Report, type Request, type Slot, SLOTS } from "../report.ts";
import { element, fill, find, foreign, table } from "./dom.ts";
import { ENGLISH } from "./english.ts";
import { FRENCH } from "./french.ts";
import { GERMAN } from "./german.ts";
import { ITALIAN } from "./italian.ts";
import { warnOfIllegibleLetters } from "./letter.ts";
import { clusterRows, describe, mailNumber } from "./result.ts";
import { SPANISH } from "./spanish.ts";

const LANGUAGES = { en: ENGLISH, de: GERMAN, fr: FRENCH, it: ITALIAN, es: SPANISH };
type Language = keyof typeof LANGUAGES;
const isLanguage = (code: string | null): code is Language => code !== null && Object.hasOwn(LANGUAGES, code);

const providerTrust = find("#provider-trust", HTMLElement).textContent;
const workerUrl = URL.createObjectURL(
  new Blob([find("#worker", HTMLElement).textContent], { type: "text/javascript" }),
);
const result = find("#result", HTMLElement);

const wanted = [new URLSearchParams(location.search).get("lang"), ...navigator.languages.map((tag) => tag.slice(0, 2))];
let language = wanted.find(isLanguage) ?? "en";
const files: Partial<Record<Slot, File>> = {};
let moreEvidence: File[] = [];
/** Absent while the worker runs. */
let report: Report | undefined;
let worker: Worker | undefined;
/** Changes whenever a check ends or is overtaken by a newer choice. */
let generation = 0;

function choose(slot: Slot, chosen: File[]): void {
  // The sealed mail belongs to the proof that is being replaced.
  if (slot === "evidence" && files.evidence) files.mail = undefined;
  if (slot === "evidence") moreEvidence = chosen.slice(1);
  const isAmbiguous = slot !== "evidence" && chosen.length > 1;
  files[slot] = isAmbiguous ? undefined : chosen[0];
  if (isAmbiguous) fail("several", slot, "");
  else void verify();
}

async function verify(): Promise<void> {
  finish(undefined);
  const ownGeneration = generation;
  const contents = await readFiles(files, moreEvidence);
  if (generation !== ownGeneration) return;
  try {
    worker = new Worker(workerUrl);
    worker.onmessage = ({ data }: MessageEvent<Report>) => {
      finish(data);
    };
    worker.onerror = ({ message }) => {
      fail("failure", "evidence", message);
    };
    const allFiles = [...SLOTS.map((slot) => contents.files[slot]), ...(contents.moreEvidence ?? [])];
    const buffers = allFiles.flatMap((file) => (file instanceof Uint8Array ? [file.buffer] : []));
    worker.postMessage({ ...contents, providerTrust } satisfies Request, buffers);
  } catch (error) {
    fail("failure", "evidence", String(error));
  }
}

function fail(cause: Cause, slot: Slot, detail: string): void {
  const trusted = slot === "trust" ? [] : (report?.trusted ?? []);
  finish({ trusted, seals: [], outcome: { kind: "problem", cause, slot, detail } });
}

function finish(newest: Report | undefined): void {
  generation++;
  if (worker) {
    worker.onmessage = worker.onerror = null;
    worker.terminate();
  }
  report = newest;
  render();
  if (report?.outcome) {
    result.focus({ preventScroll: true });
    result.scrollIntoView();
  }
}

function namesIn(slot: Slot): string | undefined {
  const first = files[slot];
  return first && [first, ...(slot === "evidence" ? moreEvidence : [])].map(({ name }) => name).join(", ");
}

function render(): void {
  const texts = LANGUAGES[language];
  document.documentElement.lang = language;
  document.title = `${texts.fixed.title} · Fairpost`;
  for (const [key, text] of Object.entries(texts.fixed)) {
    for (const place of document.querySelectorAll(`[data-text=${key}]`)) fill(place, text);
  }
  for (const code of Object.keys(LANGUAGES)) {
    find(`nav [lang=${code}]`, HTMLElement).setAttribute("aria-pressed", String(code === language));
  }
  for (const slot of SLOTS) {
    fill(find(`#${slot} label`, HTMLElement), texts.choose[slot]);
    const file = namesIn(slot);
    fill(find(`#${slot} button`, HTMLElement), file && texts.remove(file)).hidden = !file;
  }

  const trustSource = files.trust ? texts.trust.user(files.trust.name) : texts.trust.provider(location.host);
  const clusters = report?.trusted.flatMap((cluster) => clusterRows(cluster, texts)) ?? [];
  fill(
    find("#trusted", HTMLElement),
    clusters.length > 0 && table(...clusters, [texts.labels.trustSource, foreign(trustSource)]),
    clusters.length > 0 && !files.trust && element("p", {}, texts.trust.providerAdvice),
    clusters.length === 0 && element("p", {}, report ? texts.trust.none : texts.working),
  );

  const outcome = report?.outcome;
  const file = namesIn(outcome?.kind === "problem" ? outcome.slot : "evidence");
  fill(result, ...(outcome ? describe(outcome, { texts, trustSource, seals: report?.seals ?? [], file }) : []));
  const footer = outcome && "exchange" in outcome ? `${texts.labels.number} ${mailNumber(outcome.exchange)}` : "";
  document.documentElement.style.setProperty("--page-footer", JSON.stringify(footer));
  result.setAttribute("aria-busy", "true");
  const firstChild = result.firstChild;
  void warnOfIllegibleLetters(result, texts).then(() => {
    if (result.firstChild === firstChild) result.setAttribute("aria-busy", String(!report));
  });
  const heading = [...result.querySelectorAll("h2")].map(({ textContent }) => textContent);
  fill(find("#progress", HTMLElement), ...heading, !report && texts.working).classList.toggle("unseen", !!report);
}

for (const slot of SLOTS) {
  const input = find(`#${slot} input`, HTMLInputElement);
  input.addEventListener("change", () => {
    const chosen = [...(input.files ?? [])];
    // Otherwise choosing the same file again would be no change.
    input.value = "";
    if (chosen.length > 0) choose(slot, chosen);
  });
  find(`#${slot} button`, HTMLElement).addEventListener("click", () => {
    choose(slot, []);
    input.focus();
  });
}

for (const code of Object.keys(LANGUAGES).filter(isLanguage)) {
  find(`nav [lang=${code}]`, HTMLElement).addEventListener("click", () => {
    language = code;
    render();
  });
}

document.addEventListener("dragover", (event) => {
  event.preventDefault();
});
document.addEventListener("drop", (event) => {
  event.preventDefault();
  const dropped = [...(event.dataTransfer?.files ?? [])];
  // A file is trusted only if it is dropped on that very step.
  const section = event.target instanceof Element ? event.target.closest("section")?.id : undefined;
  if (dropped.length > 0) choose(SLOTS.find((slot) => slot === section) ?? "evidence", dropped);
});

void verify();
