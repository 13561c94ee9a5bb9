// Chooses the part of a multipart/alternative that is displayed.
//
// client/mime/src/mail_viewer/mime_walk/alternatives.rs must choose the same. So the choice rests on a part's bytes,
// and not on its charset or on an HTML parser.

import { ascii } from "../bytes.ts";
import { token } from "./header.ts";
import { LIMITS, PATTERNS } from "./html/rules.ts";
import { decodeTransfer, field, type Part } from "./parts.ts";

/** The best part that has any text: HTML before plain text, and a later one before an earlier one. */
export function preferredPart(parts: Part[]): Part | undefined {
  const ranked = [...parts.filter((part) => !hasHtml(part)), ...parts.filter(hasHtml)].reverse();
  return ranked.find(hasText) ?? ranked[0];
}

const hasHtml = ({ mediaType, children }: Part): boolean => mediaType === "text/html" || children.some(hasHtml);

function hasText({ entity, children }: Part): boolean {
  if (children.some(hasText)) return true;
  const mediaType = token(field(entity, "content-type"));
  const isText = /^text\/(plain|html)$/.test(mediaType) || !mediaType.includes("/");
  if (!isText || token(field(entity, "content-disposition")) === "attachment") return false;
  if (entity.body.length > LIMITS.blankPartBytes) return true;
  const bytes = decodeTransfer(entity) ?? entity.body;
  if (mediaType === "text/html") return ascii(bytes).replace(PATTERNS.blankHtml, "") !== "";
  return bytes.some((byte) => byte > 0x20);
}
