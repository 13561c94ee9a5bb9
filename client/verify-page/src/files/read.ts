// Reads the user's files. The page must do that itself: on a page from the disk, WebKit lets no worker read a file.

import { type FileContent, type Request, type Slot, SLOTS } from "../report.ts";
import { MAX_FILE, MAX_FILES } from "./limits.ts";

export async function readFiles(
  chosen: Partial<Record<Slot, Blob>>,
  moreEvidence: Blob[] = [],
): Promise<Omit<Request, "providerTrust">> {
  const files: Request["files"] = {};
  for (const [slot, file] of SLOTS.map((slot) => [slot, chosen[slot]] as const))
    files[slot] = file && (await read(file));
  if (moreEvidence.length >= MAX_FILES) return { files: { ...files, evidence: { cause: "several", detail: "" } } };
  return { files, moreEvidence: await Promise.all(moreEvidence.map(read)) };
}

async function read(file: Blob): Promise<FileContent> {
  if (file.size > MAX_FILE) return { cause: "tooLarge", detail: "" };
  if (file.size === 0) return { cause: "empty", detail: "" };
  try {
    return new Uint8Array(await file.arrayBuffer());
  } catch (error) {
    return { cause: "unreadable", detail: String(error) };
  }
}
