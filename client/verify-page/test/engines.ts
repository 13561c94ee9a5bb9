// The saved verify.html in Safari's engine and in Firefox. `tools/check-verify-page engines` runs this with a display
// and in a network of its own, which keeps the browsers offline and the ports free.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { on, once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath, pathToFileURL } from "node:url";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const [WEBDRIVER_PORT, MARIONETTE_PORT] = [4444, 2828];
/** Only a guard against a hang. */
const TIMEOUT_MS = 300_000;

/** Sends a WebDriver command, given by its name in Marionette and by its path in HTTP. */
type Send = (name: string, path: string, parameters: object) => Promise<unknown>;

async function poll<T>(attempt: () => Promise<T | undefined>): Promise<T> {
  for (const end = Date.now() + TIMEOUT_MS; Date.now() < end;) {
    const result = await attempt();
    if (result) return result;
    await setTimeout(100);
  }
  assert.fail("the browser hangs");
}

/** Runs a program until `use` ends, and connects to its port. */
async function withProgram(
  command: (home: string) => [string, ...string[]],
  port: number,
  use: (socket: Socket) => Promise<void>,
): Promise<void> {
  const home = mkdtempSync(join(tmpdir(), "verify-page-"));
  const [program, ...args] = command(home);
  const child = spawn(program, args, { env: { ...process.env, HOME: home }, stdio: "ignore", detached: true });
  await once(child, "spawn");
  const exited = once(child, "exit");
  try {
    const socket = await poll(async () => {
      const attempt = connect(port, "127.0.0.1");
      return once(attempt, "connect").then(
        () => attempt,
        () => undefined,
      );
    });
    await use(socket).finally(() => socket.destroy());
  } finally {
    process.kill(-(child.pid ?? assert.fail()), "SIGKILL");
    await exited;
    rmSync(home, { recursive: true, force: true });
  }
}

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

test("the saved page works in WebKit", async () => {
  await withProgram(
    () => ["WebKitWebDriver", `--port=${WEBDRIVER_PORT}`],
    WEBDRIVER_PORT,
    async () => {
      const post = async (path: string, parameters: object): Promise<unknown> => {
        const request = { method: "POST", body: JSON.stringify(parameters) };
        const response = await fetch(`http://127.0.0.1:${WEBDRIVER_PORT}/session${path}`, request);
        const { value } = (await response.json()) as { value: unknown };
        assert.ok(response.ok, JSON.stringify(value));
        return value;
      };
      const { sessionId } = (await post("", { capabilities: {} })) as { sessionId: string };
      await verifyFromDisk((_, path, parameters) => post(`/${sessionId}${path}`, parameters));
    },
  );
});

// Debian has no geckodriver, so this speaks Firefox's own protocol: JSON, each message after its length and a colon.
test("the saved page works in Firefox", async () => {
  await withProgram(
    (home) => ["firefox-esr", "--headless", "--marionette", "--profile", home],
    MARIONETTE_PORT,
    async (socket) => {
      const chunks = on(socket, "data", { signal: AbortSignal.timeout(TIMEOUT_MS) }) as AsyncIterator<[Buffer], never>;
      const receive = async (): Promise<unknown> => {
        for (let bytes = Buffer.alloc(0); ;) {
          bytes = Buffer.concat([bytes, ...(await chunks.next()).value]);
          const body = bytes.subarray(bytes.indexOf(":") + 1);
          if (body.length === Number.parseInt(bytes.toString())) return JSON.parse(body.toString());
        }
      };
      const send: Send = async (name, _, parameters) => {
        const command = JSON.stringify([0, 0, `WebDriver:${name}`, parameters]);
        socket.write(`${Buffer.byteLength(command)}:${command}`);
        const [, , error, result] = (await receive()) as [1, 0, unknown, { value?: unknown } | null];
        assert.equal(error, null);
        return result?.value;
      };
      await receive();
      await send("NewSession", "", {});
      await verifyFromDisk(send);
    },
  );
});
