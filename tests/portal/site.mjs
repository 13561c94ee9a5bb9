// The gateway's demo with an OpenID provider for example.org, and Chromium.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import axe from "axe-core";
import { chromium } from "playwright-core";

// Only a guard against a hang.
const TIMEOUT = Number(process.env.TIMEOUT_MS ?? 300_000);
const ACCOUNTS = {
  anna: { email: "Anna@example.org", email_verified: true, name: "Anna" },
  manager: { email: "manager@example.org", email_verified: true },
  namesake: { email: "anna@example.org", email_verified: true },
  unverified: { email: "carla@example.org" },
  outsider: { email: "dora@example.com", email_verified: true },
};

export const directory = mkdtempSync(join(tmpdir(), "fairpost-portal-"));
chmodSync(directory, 0o755);
const children = [];
process.on("exit", () => children.forEach((child) => child.kill("SIGINT")));

// Starts a program, and returns the first match in its output.
async function start(program, args, pattern, env = {}) {
  const child = spawn(program, args, { env: { ...process.env, ...env }, stdio: ["pipe", "pipe", "inherit"] });
  children.push(child);
  for await (const line of createInterface(child.stdout)) if (pattern.test(line)) return line.match(pattern)[0];
  throw new Error(`${program} has ended`);
}

// On a loopback address of its own, so that no other test takes the port meanwhile.
const probe = createServer().listen(0, "127.0.0.62");
await once(probe, "listening");
const listen = `127.0.0.62:${probe.address().port}`;
probe.close();
export const portal = `http://${listen}`;

const client = {
  client_id: "portal",
  client_secret: "secret",
  redirect_uris: [`${portal}/oidc/callback/example.org`],
  backchannel_logout_uri: `${portal}/oidc/logout/example.org`,
};
const provider = fileURLToPath(new URL("../oidc-provider/serve.mjs", import.meta.url));
export const issuer = await start(
  "node",
  [provider, JSON.stringify({ clients: [client], accounts: ACCOUNTS })],
  /^http.*/,
);
writeFileSync(join(directory, "secret"), client.client_secret, { mode: 0o600 });
const oidc = `{issuer="${issuer}",label="Example",client_id="portal",client_secret_file="${directory}/secret"}`;
const firm = `{oidc=${oidc},managers=["manager@example.org"]}`;
const settings = {
  FAIRPOST_GATEWAY_CUSTOMERS: '["example.org","example.com"]',
  FAIRPOST_GATEWAY_PORTAL__LISTEN: listen,
  FAIRPOST_GATEWAY_PORTAL__URL: portal,
  FAIRPOST_GATEWAY_PORTAL__DOMAINS: `{"example.org"=${firm},"example.com"={code=true}}`,
  FAIRPOST_GATEWAY_DOMAINS: '{"example.com"={notify=false}}',
};
const startDemo = () =>
  start("fairpost-gateway", ["demo", "--dir", join(directory, "demo")], /http:.*(?=\/anna$)/, settings);
export let demo = await startDemo();

// The demo's cluster, Postfix and mailboxes end with its gateway.
export async function kill(signal) {
  const gateway = children.pop();
  gateway.kill(signal);
  await once(gateway, "exit");
}

export async function restart() {
  demo = await startDemo();
}

const LAUNCH_OPTIONS = {
  executablePath: execFileSync("sh", ["-c", 'command -v "${CHROMIUM:-chromium}"'], { encoding: "utf8" }).trim(),
  args: ["--disable-gpu", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.*"],
};
const browser = await chromium.launch(LAUNCH_OPTIONS);

// Users' browsers keep pages for Back. Playwright turns that off, because it can't wait for such a page to load.
export const launchWithPageCache = () =>
  chromium.launch({ ...LAUNCH_OPTIONS, ignoreDefaultArgs: ["--disable-back-forward-cache"] });

export async function stop() {
  await browser.close();
  await Promise.all(children.map((child) => child.kill("SIGINT") && once(child, "exit")));
  rmSync(directory, { recursive: true });
}

export const run = (program, ...args) =>
  execFileSync(program, args, { cwd: join(directory, "demo"), encoding: "utf8" });

export async function newPage(options = {}, parent = browser) {
  const context = await parent.newContext({ baseURL: portal, locale: "en-GB", ...options });
  context.setDefaultTimeout(TIMEOUT);
  return context.newPage();
}

// Waits for a mail that matches.
export async function mailTo(address, pattern) {
  for (const end = Date.now() + TIMEOUT; Date.now() < end; await setTimeout(100)) {
    const found = (await (await fetch(`${demo}/mailbox/${address}`)).text()).match(pattern);
    if (found) return found[0];
  }
  throw new Error(`${address} has no mail with ${pattern}`);
}

// Checks the page that shows `text` on a phone in dark mode, and on a desktop.
export async function inspect(page, name, text) {
  await page.getByText(text).filter({ visible: true }).first().waitFor();
  await page.waitForLoadState();
  await page.evaluate(axe.source);
  for (const [width, colorScheme] of [
    [360, "dark"],
    [1280, "light"],
  ]) {
    await page.setViewportSize({ width, height: 720 });
    await page.emulateMedia({ colorScheme });
    if (process.env.SCREENSHOTS) {
      await page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}-${width}.png`), fullPage: true });
    }
    const { violations } = await page.evaluate("axe.run({ resultTypes: ['violations'] })");
    const serious = violations.filter(({ impact }) => ["serious", "critical"].includes(impact));
    assert.deepEqual(
      serious.map(({ id, nodes }) => `${name} at ${width}: ${id}: ${nodes[0].html}`),
      [],
    );
    assert.ok((await page.evaluate("document.documentElement.scrollWidth")) <= width, `${name} overflows at ${width}`);
  }
}

// The text of the page's printout.
export async function printed(page) {
  const input = await page.pdf({ format: "A4" });
  return execFileSync("pdftotext", ["-raw", "-", "-"], { input, encoding: "utf8" }).replace(/\s+/g, " ");
}

export const press = (page, name) => page.getByRole("button", { name }).click();
export const follow = (page, name) => page.getByRole("link", { name }).first().click();
export const shows = (page, text) => page.getByText(text).first().waitFor();

export async function download(page, name) {
  const [file] = await Promise.all([page.waitForEvent("download"), follow(page, name)]);
  return file.path();
}

// Drags files or folders from the desktop.
export async function drop(page, selector, ...files) {
  await page.locator(selector).scrollIntoViewIfNeeded();
  const { x, y } = await page.locator(selector).boundingBox();
  const session = await page.context().newCDPSession(page);
  const data = { items: [], files, dragOperationsMask: 1 };
  for (const type of ["dragEnter", "dragOver", "drop"]) {
    await session.send("Input.dispatchDragEvent", { type, x: x + 20, y: y + 20, data });
  }
}

// With a wide logo and a long name, on the narrowest phone.
export async function expectNameBelowLogo(page) {
  await page.setViewportSize({ width: 320, height: 550 });
  const lines = await page.locator(".brand").evaluate((brand) => {
    const [name, range] = [brand.lastChild, brand.ownerDocument.createRange()];
    brand.querySelector("img").width = 400;
    name.data = "Liegenschaftsverwaltung";
    range.selectNode(name);
    return range.getClientRects().length;
  });
  assert.equal(lines, 1);
}

async function expectOnFirstScreen(page, name) {
  // A small phone, without the browser's bars.
  await page.setViewportSize({ width: 375, height: 550 });
  const bottom = await page.getByRole("button", { name }).evaluate((button) => button.offsetTop + button.offsetHeight);
  assert.ok(bottom <= 550, `${name} ends at ${bottom}`);
}

export async function enterCode(recipient, parent = browser) {
  const page = await newPage({}, parent);
  await page.goto(await mailTo(recipient, /http:[^"]*\/m\/\w+/));
  await expectOnFirstScreen(page, "Send me the code");
  await inspect(page, "recipient-landing", "What accepting means");
  await press(page, "Send me the code");
  await expectOnFirstScreen(page, /^Accept/);
  assert.match(await page.textContent("form[action$='/accept']"), /Acceptance is final/);
  await inspect(page, "recipient-code", "Enter the code");
  await page.fill("#code", await mailTo(recipient, /(?<=code: )\d{6}/));
  return page;
}
