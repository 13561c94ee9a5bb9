// Drives Safari's engine and Firefox. They need a display, and a network of their own that keeps the ports free.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { on, once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";

const [WEBDRIVER_PORT, MARIONETTE_PORT] = [4444, 2828];
/** Only a guard against a hang. */
const TIMEOUT_MS = 300_000;

/** Sends a WebDriver command, given by its name in Marionette and by its path in HTTP. */
export type Send = (name: string, path: string, parameters: object) => Promise<unknown>;

export async function poll<T>(attempt: () => Promise<T | undefined>): Promise<T> {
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

export async function withWebKit(use: (send: Send) => Promise<void>): Promise<void> {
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
      await use((_, path, parameters) => post(`/${sessionId}${path}`, parameters));
    },
  );
}

// Debian has no geckodriver, so this speaks Firefox's own protocol: JSON, each message after its length and a colon.
export async function withFirefox(use: (send: Send) => Promise<void>): Promise<void> {
  await withProgram(
    (home) => ["firefox-esr", "--headless", "--marionette", "--profile", home],
    MARIONETTE_PORT,
    async (socket) => {
      socket.setTimeout(TIMEOUT_MS, () => socket.destroy(new Error("the browser hangs")));
      const chunks = on(socket, "data") as unknown as AsyncIterator<[Buffer], never>;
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
      await use(send);
    },
  );
}
