// Links that save verified bytes.

import { element } from "./dom.ts";

const objectUrls: string[] = [];

export function download(bytes: Uint8Array, name: string, label: string, className = "button"): HTMLElement {
  // With its real media type, a browser might render the sender's HTML in this page's origin.
  const href = URL.createObjectURL(new Blob([bytes.slice()], { type: "application/octet-stream" }));
  objectUrls.push(href);
  return Object.assign(element("a", { className }, label), { href, download: name });
}

export function revokeDownloads(): void {
  for (const url of objectUrls.splice(0)) URL.revokeObjectURL(url);
}
