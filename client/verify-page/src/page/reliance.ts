// Says who identified the parties, and who confirmed the recipient's answer.

import type { Identification, PostingFinding, TrustedCa, VerdictFinding } from "../report.ts";
import { type Child, code, element, foreign, type Row, table } from "./dom.ts";
import type { Texts } from "./texts.ts";
import { moment } from "./time.ts";

type MailFinding = VerdictFinding | PostingFinding;

/** The line in the verdict's banner, if that rests on the recipient's signature. */
export function relianceNote(finding: MailFinding, { labels, reliance }: Texts): Child {
  if (finding.kind !== "verdict" || !finding.recipient) return undefined;
  const { confirmation, recipient } = finding;
  return confirmation && "ca" in confirmation
    ? element("p", {}, `${reliance.confirmer}: `, foreign(confirmation.ca.name))
    : element("p", {}, `${reliance.unconfirmed} ${labels.recipientCa}: `, foreign(recipient.ca.name));
}

export function relianceSection(finding: MailFinding, texts: Texts): Child[] {
  const { labels, reliance: words } = texts;
  const { recipient, confirmation } = finding.kind === "verdict" ? finding : {};
  const described = ({ name, domains, fingerprint, operator }: TrustedCa, ...meaning: Child[]): Child[] => [
    element("strong", {}, foreign(name)),
    element("div", {}, ...meaning),
    element("div", {}, domains ? words.only(domains.map((one) => one.replace(/^\./, "*.")).join(", ")) : words.any),
    operator && element("div", {}, words.operator(operator)),
    code(`SHA-256 ${fingerprint}`),
  ];
  const party = (label: string, address: string, { ca, bypassesDomainCa }: Identification): Row[] => [
    [label, ...described(ca, words.couldSign(address))],
    bypassesDomainCa && [words.caution, words.bypassed(address.slice(address.lastIndexOf("@") + 1))],
  ];
  return [
    element("h3", {}, words.heading),
    table(
      ...party(labels.senderCa, finding.from, finding.sender),
      ...(recipient ? party(labels.recipientCa, finding.to, recipient) : []),
      !recipient && finding.kind === "verdict" && [labels.recipientCa, texts.nobody],
      recipient?.ca.key === finding.sender.ca.key && [words.caution, words.same],
      confirmation &&
        ("ca" in confirmation
          ? [
              words.confirmer,
              ...described(
                confirmation.ca,
                `${words.confirmed} `,
                moment(confirmation.time, texts),
                `. ${words.revocation}`,
              ),
            ]
          : [words.caution, `${words.invalid} `, code(confirmation.problem)]),
    ),
  ];
}
