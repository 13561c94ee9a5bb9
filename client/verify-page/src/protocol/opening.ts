// The opening of a mail's commitment (docs/evidence/certificates.md): the mail and the salt that the terms commit to.

import { ascii, type Bytes, digest, equal, hex } from "../bytes.ts";
import { ensure } from "../errors.ts";
import type { MailFacts, ShownMail } from "../report.ts";

export const OPENING_MAGIC = "FPOPEN1\n";
/** Where the salt and the mail begin. The exchange id precedes them. */
const [SALT, MAIL] = [40, 72];

export const exchangeOf = (opening: Bytes): string => hex(opening.subarray(OPENING_MAGIC.length, SALT));

export function checkOpening(
  opening: Bytes,
  { exchange, commitment }: Pick<MailFacts, "exchange" | "commitment">,
): ShownMail {
  ensure(ascii(opening.subarray(0, OPENING_MAGIC.length)) === OPENING_MAGIC, "an unknown format or version");
  ensure(exchangeOf(opening) === exchange, "the opening belongs to another exchange");
  const matches = opening.length >= MAIL && equal(digest(opening.subarray(SALT)), commitment);
  ensure(matches, "the opening does not match the commitment");
  const mail = opening.slice(MAIL);
  return { mail, sha256: hex(digest(mail)) };
}
