// Puts a finding or a problem into words. Green is reserved for a delivery whose content was checked, and that
// did not come with unauthenticated pages.

import type { Cause } from "../errors.ts";
import { subjectOf } from "../files/subject.ts";
import type {
  ClusterFacts,
  Finding,
  MisconductFinding,
  PostingFinding,
  Problem,
  Seal,
  VerdictFinding,
} from "../report.ts";
import { type Child, code, element, foreign, quoted, type Row, table } from "./dom.ts";
import { download, revokeDownloads } from "./download.ts";
import { letterSection } from "./letter.ts";
import { relianceNote, relianceSection } from "./reliance.ts";
import type { Texts } from "./texts.ts";
import { deadline, moment } from "./time.ts";

export interface Context {
  texts: Texts;
  trustSource: string;
  seals: Seal[];
  /** The name of the file that the outcome is about. */
  file: string | undefined;
}

type Tone = "delivered" | "proved" | "caution" | "invalid" | "unchecked";

/** The causes that refute a proof. The others only keep it from being checked. */
const REFUTING: Cause[] = [
  "damagedProof",
  "trust",
  "nro",
  "evidence",
  "votes",
  "token",
  "garbage",
  "noFraud",
  "posting",
  "misconduct",
];
const SYMBOLS: Record<Tone, string> = { delivered: "✓", proved: "✓", caution: "!", invalid: "✕", unchecked: "?" };

export function describe(outcome: Finding | Problem, context: Context): Child[] {
  revokeDownloads();
  if (outcome.kind === "problem") return problem(outcome, context);
  const [verdict, ...rest] = outcome.kind === "misconduct" ? misconduct(outcome, context) : mail(outcome, context);
  const distinct = new Map(
    context.seals.map((seal) => [seal.status === "amended" ? seal : JSON.stringify(seal), seal]),
  );
  return [verdict, ...[...distinct.values()].map((seal) => pages(seal, context.texts)), ...rest];
}

/** Whoever edits a PDF can remove its seal, so a missing seal looks no better than a broken one. */
function pages(seal: Seal, { seal: words }: Texts): HTMLElement {
  if (seal.status === "amended") {
    const details = element(
      "div",
      {},
      element("p", {}, element("strong", {}, foreign(seal.signer))),
      element("p", {}, words.unverified),
      element("p", {}, words.age),
      element("p", {}, code(`SHA-256 ${seal.fingerprint}`)),
      download(seal.revision, "certificate-as-sealed.pdf", words.save),
    );
    return banner("caution", words.revisionIntact, words.amended, words.additions, details);
  }
  if (seal.status !== "intact") return banner("invalid", words.unauthenticated, words[seal.status], words.advice);
  const signer = element("p", {}, `${words.intact} `, element("strong", {}, foreign(seal.signer)));
  return element(
    "div",
    { className: "note" },
    signer,
    element("p", {}, words.unverified),
    element("p", {}, words.age),
    code(`SHA-256 ${seal.fingerprint}`),
  );
}

/** As on the certificate. */
export const mailNumber = (exchange: string): string => exchange.slice(0, 16);

function printButton(label: string): HTMLElement {
  const button = element("button", { className: "button" }, label);
  button.addEventListener("click", () => {
    print();
  });
  return button;
}

export const clusterRows = ({ name, id }: ClusterFacts, { labels }: Texts): Row[] => [
  [labels.cluster, foreign(name)],
  [labels.clusterId, code(id)],
];

function problem({ cause, detail }: Problem, { texts, file, seals }: Context): Child[] {
  // Whatever else is wrong with a PDF that was changed after sealing, the reader must learn that first.
  const isChanged = seals.some(({ status }) => status === "broken");
  const tone = REFUTING.includes(cause) ? "invalid" : "unchecked";
  const namesCluster = cause === "otherCluster" || cause === "noTrust";
  const { labels } = texts;
  return [
    isChanged && banner("invalid", texts.seal.unauthenticated, texts.seal.broken, texts.seal.askForOriginal),
    banner(tone, texts.status[tone], ...texts.causes[cause]),
    table(file !== undefined && [labels.file, foreign(file)], namesCluster && [labels.claimedCluster, code(detail)]),
    !namesCluster && detail !== "" && element("details", {}, element("summary", {}, labels.details), code(detail)),
  ];
}

function mail(finding: VerdictFinding | PostingFinding, context: Context): Child[] {
  const { texts } = context;
  const { labels } = texts;
  const isVerdict = finding.kind === "verdict";
  const state = isVerdict ? finding.content.state : finding.hasMail ? "posted" : "postedUnseen";
  const outcome = texts.outcomes[!isVerdict ? "posting" : state === "fraud" ? "fraud" : finding.verdict];
  const opened = isVerdict && finding.content.state === "shown" ? finding.content : undefined;
  const committed = opened || state === "fraud" ? undefined : finding.committed;
  const shown = opened ?? committed;
  const subject = shown && subjectOf(shown.mail);
  const { posted, authentication } = isVerdict ? finding : {};
  const isUnopened = state === "absent" || state === "locked";
  const isDoubtful = isUnopened || state === "fraud" || context.seals.some(({ status }) => status !== "intact");
  const tone = isDoubtful ? "caution" : opened ? "delivered" : "proved";
  const heading = isUnopened ? texts.accepted : outcome.heading;
  const { owners, content, opened: notOpened } = texts.notProved;
  const delivery = opened ? "delivered" : isVerdict && finding.verdict !== "released" ? "undelivered" : "unproved";
  const hasHtml = shown && finding.letter?.sections.some(({ mediaType }) => mediaType === "text/html");
  const limits = [...outcome.notProved, ...(hasHtml ? [texts.notProved.html] : []), owners];
  const servers = [...finding.servers].sort().flatMap((name, place) => [place > 0 ? ", " : " ", foreign(name)]);
  return [
    banner(tone, texts.status.valid, heading, outcome.sentence(finding.from, finding.to), relianceNote(finding, texts)),
    table(
      [labels.number, mailNumber(finding.exchange)],
      [labels.from, foreign(finding.from)],
      [labels.to, foreign(finding.to)],
      posted !== undefined && [texts.outcomes.posting.time, moment(posted, texts)],
      [outcome.time, moment(finding.time, texts)],
      [labels.deadline, deadline(finding.expires, texts)],
      shown && [labels.subject, subject === undefined ? texts.noSubject : quoted(subject)],
      [labels.content, texts.content[committed ? "committed" : state]],
    ),
    element("p", { className: "soft" }, texts.timeZones),
    element(
      "p",
      { className: "controls" },
      printButton(labels.print),
      shown && download(shown.mail, `mail-${finding.exchange.slice(0, 12)}.eml`, labels.download),
    ),
    ...notProved(committed ? [...limits.filter((item) => item !== content), notOpened] : limits, texts),
    shown && letterSection(finding.letter, delivery, texts),
    ...relianceSection(finding, texts),
    ...basis(finding, context, [
      [labels.servers, texts.servers(finding.servers.length, finding.cluster.size), ...servers],
      authentication && [labels.method, texts.methods[authentication.method]],
      authentication?.name !== undefined && [labels.verifiedName, foreign(authentication.name)],
      [labels.sealed, moment(finding.created, texts)],
      [labels.exchange, code(finding.exchange)],
      shown && [labels.size, texts.bytes(shown.mail.length.toLocaleString(texts.locale))],
      shown && [labels.sha256, code(shown.sha256)],
    ]),
  ];
}

function misconduct(finding: MisconductFinding, context: Context): Child[] {
  const { culprit, subject, statements } = finding;
  const { labels, misconduct: words, status } = context.texts;
  return [
    banner("caution", status.valid, words.heading, typeof culprit === "string" ? words.one : words.several(culprit)),
    table(
      typeof culprit === "string" && [labels.culprit, foreign(culprit)],
      [labels.about, code(subject)],
      [labels.first, code(statements[0])],
      [labels.second, code(statements[1])],
    ),
    ...basis(finding, context, []),
    ...notProved(words.notProved, context.texts),
  ];
}

function banner(tone: Tone, status: string, heading: string, sentence: string, note?: Child): HTMLElement {
  const symbol = element("span", { className: "symbol" }, SYMBOLS[tone]);
  symbol.setAttribute("aria-hidden", "true");
  const parts = [element("p", { className: "status" }, symbol, status), element("h2", {}, heading)];
  return element("div", { className: `banner ${tone}` }, ...parts, element("p", {}, sentence), note);
}

function basis({ cluster }: Finding, { texts, trustSource, file }: Context, rows: Row[]): Child[] {
  const { labels } = texts;
  const source: Row[] = [
    [labels.trustSource, foreign(trustSource)],
    file !== undefined && [labels.file, foreign(file)],
  ];
  return [element("h3", {}, labels.basis), table(...clusterRows(cluster, texts), ...source, ...rows)];
}

const notProved = (items: string[], { labels }: Texts): Child[] => [
  element("h3", {}, labels.notProved),
  element(
    "ul",
    {},
    ...items.map((item, place) => element("li", {}, item.slice(0, -1) + (place < items.length - 1 ? ";" : "."))),
  ),
];
