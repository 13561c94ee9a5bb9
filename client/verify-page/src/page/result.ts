// Puts a finding or a problem into words. Green is reserved for a delivery whose content was checked.

import type { Cause } from "../errors.ts";
import { subjectOf } from "../files/subject.ts";
import type { ClusterFacts, Finding, MisconductFinding, PostingFinding, Problem, VerdictFinding } from "../report.ts";
import { type Child, code, element, foreign, type Row, table } from "./dom.ts";
import type { Texts } from "./texts.ts";

export interface Context {
  texts: Texts;
  trustSource: string;
  isPdf: boolean;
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
  if (outcome.kind === "problem") return problem(outcome, context);
  const parts = outcome.kind === "misconduct" ? misconduct(outcome, context) : mail(outcome, context);
  return [...parts, context.isPdf && element("p", { className: "note" }, context.texts.pdfNote)];
}

export const clusterRows = ({ name, id }: ClusterFacts, { labels }: Texts): Row[] => [
  [labels.cluster, foreign(name)],
  [labels.clusterId, code(id)],
];

function problem({ cause, detail }: Problem, { texts, file }: Context): Child[] {
  const tone = REFUTING.includes(cause) ? "invalid" : "unchecked";
  const namesCluster = cause === "otherCluster" || cause === "noTrust";
  const { labels } = texts;
  return [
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
  const subject = opened && subjectOf(opened.mail);
  const isUnopened = state === "absent" || state === "locked";
  const tone = opened ? "delivered" : isUnopened || state === "fraud" ? "caution" : "proved";
  const heading = isUnopened ? texts.accepted : outcome.heading;
  const servers = [...finding.servers].sort().flatMap((name, place) => [place > 0 ? ", " : " ", foreign(name)]);
  return [
    banner(tone, texts.status.valid, heading, outcome.sentence(finding.from, finding.to)),
    table(
      [labels.from, finding.from],
      [labels.to, finding.to],
      [outcome.time, moment(finding.time, texts)],
      [labels.deadline, moment(finding.expires, texts)],
      subject !== undefined && [labels.subject, foreign(subject)],
      [labels.content, texts.content[state]],
    ),
    opened && download(opened.mail, `mail-${finding.exchange.slice(0, 12)}.eml`, labels.download),
    ...basis(finding, context, [
      [labels.servers, texts.servers(finding.servers.length, finding.cluster.size), ...servers],
      [labels.senderCa, foreign(finding.senderCa)],
      isVerdict && [
        labels.recipientCa,
        finding.recipientCa === undefined ? texts.nobody : foreign(finding.recipientCa),
      ],
      [labels.sealed, moment(finding.created, texts)],
      [labels.exchange, code(finding.exchange)],
      opened && [labels.size, texts.bytes(opened.mail.length.toLocaleString(texts.locale))],
      opened && [labels.sha256, code(opened.sha256)],
    ]),
    ...notProved(outcome.notProved, texts),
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

function banner(tone: Tone, status: string, heading: string, sentence: string): HTMLElement {
  const symbol = element("span", { className: "symbol" }, SYMBOLS[tone]);
  symbol.setAttribute("aria-hidden", "true");
  const parts = [element("p", { className: "status" }, symbol, status), element("h2", {}, heading)];
  return element("div", { className: `banner ${tone}` }, ...parts, element("p", {}, sentence));
}

function basis({ cluster }: Finding, { texts, trustSource, file }: Context, rows: Row[]): Child[] {
  const { labels } = texts;
  const source: Row[] = [[labels.trustSource, trustSource], file !== undefined && [labels.file, foreign(file)]];
  return [element("h3", {}, labels.basis), table(...clusterRows(cluster, texts), ...source, ...rows)];
}

const notProved = (items: string[], { labels }: Texts): Child[] => [
  element("h3", {}, labels.notProved),
  element("ul", {}, ...items.map((item) => element("li", {}, item))),
];

function moment(time: number, { locale }: Texts): HTMLElement {
  const text = new Date(time).toLocaleString(locale, { dateStyle: "full", timeStyle: "long", timeZone: "UTC" });
  return Object.assign(element("time", {}, text), { dateTime: new Date(time).toISOString() });
}

let offered: string | undefined;

function download(bytes: Uint8Array, name: string, label: string): HTMLElement {
  if (offered) URL.revokeObjectURL(offered);
  // As message/rfc822 a browser might render the sender's HTML in this page's origin.
  offered = URL.createObjectURL(new Blob([bytes.slice()], { type: "application/octet-stream" }));
  return Object.assign(element("a", { className: "button" }, label), { href: offered, download: name });
}
