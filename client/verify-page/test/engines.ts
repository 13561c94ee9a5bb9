// The saved verify.html in Safari's engine and in Firefox. `tools/check-verify-page engines` runs this with a display
// and in a network of its own, which keeps the browsers offline and the ports free.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";

import { poll, type Send, withFirefox, withWebKit } from "./webdriver.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

async function verifyFromDisk(send: Send): Promise<void> {
  const url = `${pathToFileURL(`${ROOT}client/verify-page/verify.html`).href}?lang=en`;
  await send("Navigate", "/url", { url });
  const inputs = "client/verify-page/test/inputs";
  // The second certificate has a seal, which needs the browser's Web Crypto.
  for (const [trust, evidence, expected] of [
    ["docs/evidence/sample/cluster.trust", "docs/evidence/sample/certificate.pdf", /Delivered.*Kündigung\.txt/s],
    [`${inputs}/sealed.trust`, `${inputs}/sealed.pdf`, /unchanged since they were sealed.*Your lease ends/s],
  ] as const) {
    for (const [slot, path] of Object.entries({ trust, evidence })) {
      const input = await send("FindElement", "/element", { using: "css selector", value: `#${slot} input` });
      const [id = ""] = Object.values(input as Record<string, string>);
      await send("ElementSendKeys", `/element/${id}/value`, { id, text: ROOT + path });
    }
    const script = `const result = document.querySelector("#result[aria-busy=false]");
      return document.querySelector("#evidence button").textContent.endsWith(arguments[0]) && result?.innerText`;
    const args = [evidence.split("/").pop()];
    assert.match((await poll(() => send("ExecuteScript", "/execute/sync", { script, args }))) as string, expected);
  }
}

test("the saved page works in WebKit", () => withWebKit(verifyFromDisk));
test("the saved page works in Firefox", () => withFirefox(verifyFromDisk));
