// A clerk's day in Chromium. The tests build on each other; tools/check-portal runs them.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { download, enterCode, expectNameBelowLogo, follow, press, printed, shows } from "./site.mjs";
import { demo, directory, inspect, issuer, launchWithPageCache, mailTo, newPage, portal, run, stop } from "./site.mjs";

const ANNA = "anna@example.org";
const LEASE = { name: "Lease – Hafenstraße 12.pdf", mimeType: "application/pdf", buffer: randomBytes(640_000) };
LEASE.buffer.write("%PDF-");
const TEXT = "Dear Sir or Madam,\n\nWe hereby terminate the lease with effect from 30 June.\n\nYours faithfully";
const anna = await newPage();
const dora = await newPage();

async function signIn(page, account) {
  await page.getByLabel("Work e-mail address").fill(ANNA);
  await press(page, "Continue");
  if (!account) return;
  await page.fill("[name=login]", account);
  await press(page, "Sign in");
}

async function compose(page, fields) {
  await page.goto("/new");
  for (const [name, value] of Object.entries({ text: TEXT, ...fields })) await page.fill(`#${name}`, value);
}

async function openLetter(browser) {
  await compose(anna, { to: "gina@example.net", subject: "Garage rent" });
  await press(anna, "Review and send");
  await press(anna, "Send certified mail");
  const page = await enterCode("gina@example.net", browser);
  await press(page, /^Accept/);
  return page;
}

async function openSentMails(browser) {
  const page = await newPage({}, browser);
  await page.goto("/");
  await signIn(page, "anna");
  return page;
}

await test("a clerk signs in at her provider", async () => {
  await anna.goto("/");
  await inspect(anna, "sign-in", "Work e-mail address");
  await signIn(anna, "anna");
  await inspect(anna, "list-empty", "No certified mail yet");
  await follow(anna, "Drafts");
  await inspect(anna, "drafts-empty", "no drafts");
  await expectNameBelowLogo(anna);
});

await test("a provider speaks only for its own users", async () => {
  const page = dora;
  const refusals = { outsider: "not have access", unverified: "not have access", namesake: "has changed" };
  for (const [account, refusal] of Object.entries(refusals)) {
    await page.context().clearCookies();
    await page.goto("/");
    await signIn(page, account);
    await shows(page, refusal);
    assert.equal((await page.request.get("/")).url(), `${portal}/sign-in`);
  }
  await inspect(page, "sign-in-error", "has changed");
  await page.goto("/oidc/callback/example.org?state=other&code=other");
  await shows(page, "cancelled or has expired");
  await page.fill("#address", "dora@example.com");
  await press(page, "Continue");
  await inspect(page, "code", "Check your inbox");
  await page.fill("#code", await mailTo("dora@example.com", /\d{3} \d{3} \d{3}/));
  await page.getByRole("button", { name: "Sign in" }).dblclick();
  await shows(page, "No certified mail yet");
});

await test("doubts are announced", async () => {
  await compose(dora, { to: "carl@example.net", subject: "Plans", text: "https://firm.sharepoint.com/:w:/plans" });
  await press(dora, "Review and send");
  await inspect(dora, "preview-warning", "Only the link is certified");
  await press(dora, "Send certified mail");
  await inspect(dora, "mail-silent", "Content kept until");
});

await test("an old tab or Back overwrites nothing", async () => {
  for (const javaScriptEnabled of [true, false]) {
    const page = await newPage({ javaScriptEnabled, storageState: await dora.context().storageState() });
    const review = async (tab, text) => {
      await tab.fill("#text", text);
      await press(tab, "Review and send");
      await tab.waitForURL(/preview/);
    };
    await compose(page, { to: "carl@example.net", subject: "Invoice" });
    await review(page, "Pay 100.");
    await follow(page, "Edit");
    await review(page, "Pay 1,000.");
    for (let step = 0; step < 3; step++) await page.goBack();
    assert.equal(await page.inputValue("#text"), "Pay 1,000.");

    await dora.goto(page.url());
    await review(dora, "Pay 10,000.");
    await page.fill("#reference", "2026/9");
    if (javaScriptEnabled) await shows(page, "have not been saved");
    await page.press("#reference", "Enter");
    await shows(page, "Replace it");
    if (javaScriptEnabled) await inspect(page, "compose-conflict", "Replace it");
    await dora.reload();
    await shows(dora, "Pay 10,000.");
    await press(page, "Replace it");
    await page.waitForURL(/saved/);
    await dora.reload();
    await shows(dora, "2026/9");
    await page.context().close();
  }
  await dora.context().close();
});

await test("a deletion asks first, and the draft's other tab says so", async () => {
  const [tab, list] = [await anna.context().newPage(), await anna.context().newPage()];
  await tab.goto("/new");
  await tab.getByLabel("Subject").fill("Obsolete");
  await tab.setInputFiles("#files", { name: "old.txt", mimeType: "text/plain", buffer: Buffer.from("old") });
  await shows(tab, "old.txt");
  await list.goto("/drafts");
  await follow(list, "Delete");
  await inspect(list, "draft-delete", "Obsolete");
  await Promise.all([list.waitForURL(/drafts$/), press(list, "Delete")]);
  await tab.getByLabel("Message").fill("Typed later");
  await shows(tab, "has been deleted with its files");
  assert.equal(await tab.getByText("old.txt").count(), 0);
  await press(tab, "Save draft");
  await inspect(tab, "draft-deleted", "Keep my entries");
  await press(tab, "Keep my entries");
  await tab.waitForURL(/saved/);
  assert.equal(await tab.getByLabel("Message").inputValue(), "Typed later");
  await Promise.all([tab.close(), list.close()]);
});

await test("a file whose upload has failed is not left out unnoticed", async () => {
  const page = await anna.context().newPage();
  const note = (name) => ({ name, mimeType: "text/plain", buffer: Buffer.from(name) });
  await compose(page, { to: "olga@example.net", subject: "Keys" });
  await page.route(/script=1/, (route) => route.abort());
  await page.setInputFiles("#files", note("keys.txt"));
  await inspect(page, "compose-upload-failed", /keys.txt: .* try again/);
  await page.unroute(/script=1/);
  await press(page, "Review and send");
  await page.waitForURL(/preview/);
  assert.deepEqual(await page.locator(".sheet li a").allTextContents(), ["keys.txt"]);

  await follow(page, "Edit");
  await page.setInputFiles("#files", { ...note("empty.txt"), buffer: Buffer.alloc(0) });
  await shows(page, "empty.txt is empty");
  await press(page, "Review and send");
  await page.locator("#files:focus").waitFor();
  await press(page, "Continue without these files");
  await press(page, "Review and send");
  await press(page, "Send certified mail");

  await press(page, "Send again");
  await page.fill("#to", "olaf@example.net");
  await press(page, "Review and send");
  await inspect(page, "preview-open-original", "can still be accepted and read");
  await press(page, "Send certified mail");
  assert.equal(await page.getAttribute(":focus", "name"), "replaces");
  await page.getByLabel("Withdraw it").check();
  await press(page, "Send certified mail");
  await inspect(page, "mail-replacement", /Replaces the mail to olga.*Withdrawn/);
  await page.close();
});

await test("uploads show progress, and errors lose nothing", async () => {
  await anna.goto("/new");
  await inspect(anna, "compose-empty", "Delivery options");
  const subject = "Notice of termination, Hafenstraße 12";
  await compose(anna, { to: "Tenant, Ben", subject, reference: "2026/114", reminders: "soon" });
  const huge = join(directory, "video.mp4");
  writeFileSync(huge, "");
  truncateSync(huge, 1_000_000_001);
  await anna.setInputFiles("#files", huge);
  await shows(anna, /video.mp4: .* may not exceed/);

  const network = await anna.context().newCDPSession(anna);
  const throttle = (uploadThroughput) =>
    network.send("Network.emulateNetworkConditions", {
      offline: false,
      latency: 0,
      downloadThroughput: -1,
      uploadThroughput,
    });
  await network.send("Network.enable");
  await throttle(500_000);
  truncateSync(huge, 100_000_000);
  await anna.setInputFiles("#files", huge);
  await inspect(anna, "compose-upload", /^[1-9]\d? %$/);
  await press(anna, "Cancel");
  await shows(anna, "not completed");
  await throttle(-1);

  await anna.setInputFiles("#files", LEASE);
  await press(anna, "Review and send");
  await inspect(anna, "compose-errors", "is not a valid e-mail address");
  assert.equal(await anna.inputValue("#text"), TEXT);
  assert.deepEqual(await anna.locator("#attached a").allTextContents(), [LEASE.name]);
});

await test("a draft survives the end of its session", async () => {
  assert.match(run("fairpost-gateway", "customer", "sign-out", ANNA, "--config", "gateway/gateway.toml"), /ended: 1/);
  await anna.fill("#to", "Tenant, Ben <ben@example.net>;");
  await anna.fill("#reminders", "2");
  await press(anna, "Review and send");
  await shows(anna, "Your session has ended");
  const [tab] = await Promise.all([anna.context().waitForEvent("page"), follow(anna, "Sign in (new tab)")]);
  await signIn(tab);
  await shows(tab, "You are signed in");
  await follow(tab, "Drafts");
  await inspect(tab, "drafts", "Notice of termination");
  await tab.close();
  await anna.press("#subject", "Enter");
  await inspect(anna, "preview", "The recipient gets this invitation");
});

await test("an accepted mail has a certificate that verifies", async () => {
  await anna.getByRole("button", { name: "Send certified mail" }).dblclick();
  await inspect(anna, "mail-open", "on its way");
  const ben = await enterCode("ben@example.net");
  await press(ben, /^Accept/);
  assert.ok(readFileSync(await download(ben, LEASE.name)).equals(LEASE.buffer));
  await inspect(ben, "recipient", "available here until");
  const widths = await ben.locator("button, .button").evaluateAll((all) => all.map((button) => button.offsetWidth));
  assert.equal(new Set(widths).size, 1);
  await expectNameBelowLogo(ben);
  await ben.context().clearCookies();
  await follow(ben, LEASE.name);
  await shows(ben, "Please verify your e-mail address again");
  await ben.context().close();
  await mailTo(ANNA, /Accepted:/);
  await anna.reload();
  await inspect(anna, "mail-accepted", "Delivery certificate");
  const trust = ["--cluster", "cluster/cluster.trust", "--seal-ca", "gateway/seal-ca.crt"];
  assert.match(run("fairpost", "verify", ...trust, await download(anna, "Delivery certificate")), /Verdict +released/);
});

await test("her certificate comes in her language", async () => {
  const mail = anna.url().split("?")[0];
  await anna.goto(`${mail}?lang=de`);
  await inspect(anna, "mail-translated", "Auf Deutsch herunterladen");
  const trust = ["--cluster", "cluster/cluster.trust", "--seal-ca", "gateway/seal-ca.crt"];
  const pdf = await download(anna, "Auf Deutsch");
  assert.match(run("fairpost", "verify", ...trust, pdf), /Verdict +released/);
  assert.match(run("pdftotext", pdf, "-"), /Zugestellt/);
  await anna.goto(`${mail}?lang=en`);
});

await test("a copy for a neighbour names the tenant's file", async () => {
  await press(anna, "Send again");
  await anna.fill("#to", "nora@example.net");
  await press(anna, "Review and send");
  await inspect(anna, "preview-neighbour", "copied from a mail to ben@example.net");
  const details = await anna.locator(".warning li").allTextContents();
  assert.deepEqual(details, [`Attachments: ${LEASE.name}`, "Reference: 2026/114"]);
});

await test("sending works without scripts", async () => {
  const page = await newPage({ javaScriptEnabled: false });
  const { headers } = await fetch(`${demo}/anna`, { redirect: "manual" });
  const [name, value] = headers.get("set-cookie").split(/[=;]/);
  await page.context().addCookies([{ name, value, url: headers.get("location") }]);
  const to = "accounts@example.net; legal@example.net; facilities@example.net";
  await compose(page, { to, subject: "Service charge statement 2026", reference: "2026/131" });
  await page.setInputFiles("#files", LEASE);
  await press(page, "Review and send");
  await shows(page, LEASE.name);
  await press(page, "Send certified mail");
  await shows(page, "on its way");
  await anna.goto(page.url());
  await inspect(anna, "sent-several", "on its way");
  await page.context().close();
});

await test("a declined mail comes first in the list", async () => {
  const recipient = await enterCode("accounts@example.net");
  await press(recipient, /^Decline/);
  await recipient.click("button.final");
  await mailTo(ANNA, /Declined:/);
  await recipient.context().close();
  await anna.goto("/");
  await inspect(anna, "list", "Needs attention");
  const statuses = await anna.locator(".badge").allTextContents();
  assert.deepEqual([statuses[0], statuses.length], ["Declined", 6]);
  await follow(anna, "Service charge");
  await inspect(anna, "mail-declined", "Mark as handled");
  await anna.goto("/?since=soon&lang=de");
  await inspect(anna, "list-error", "gültiges Datum");
  await anna.goto("/mails/00?lang=en");
  await inspect(anna, "not-found", "does not exist");
});

await test("a manager files and resends a clerk's mail", async () => {
  const page = await newPage();
  await page.goto("/");
  await signIn(page, "manager");
  await inspect(page, "list-manager", "Whole organisation");
  await page.goto("/?lang=de&reference=2026/114");
  await inspect(page, "list-manager-filtered", "Ganze Organisation");
  const listing = run("python3", "-m", "zipfile", "--list", await download(page, "ZIP"));
  assert.match(listing, /^2026-114_certificate-\S+\.pdf .*\nindex\.csv /m);
  await page.goto("/?lang=en");
  await follow(page, "Service charge");
  await press(page, "Mark as handled");
  await inspect(page, "mail-handled", "Marked as handled by manager@example.org");
  await follow(page, "Read the letter");
  await inspect(page, "letter", "We hereby terminate");
  await press(page, "Send again");
  await shows(page, "Delivery options");
  assert.deepEqual([await page.inputValue("#from"), await page.inputValue("#text")], ["manager@example.org", TEXT]);
  const copy = await page.request.get(await page.getByRole("link", { name: LEASE.name }).getAttribute("href"));
  assert.ok((await copy.body()).equals(LEASE.buffer));
  await page.context().close();
});

await test("a long draft and its preview print whole", async () => {
  const clauses = Array.from({ length: 100 }, (_, index) => `Clause ${index + 1}.`);
  await compose(anna, { to: "ben@example.net", subject: "Terms", text: clauses.join("\n\n") });
  assert.deepEqual((await printed(anna)).match(/Clause \d+\./g), clauses);
  await press(anna, "Review and send");
  await shows(anna, "Your letter");
  assert.deepEqual((await printed(anna)).match(/Clause \d+\./g), clauses);
});

for (const [button, open] of Object.entries({ "Close the mail": openLetter, "Sign out": openSentMails })) {
  await test(`Back shows no mail after "${button}"`, async (context) => {
    const browser = await launchWithPageCache();
    context.after(() => browser.close());
    const page = await open(browser);
    await shows(page, "Garage rent");
    // The request that clears the cache is a navigation without content, which Chromium reports as aborted.
    const cleared = page.waitForEvent("requestfailed", (request) => request.url().includes("clear"));
    await press(page, button);
    await cleared;
    await page.waitForURL(/leave|sign-in/, { waitUntil: "networkidle" });
    await page.goBack({ waitUntil: "commit" });
    assert.doesNotMatch(await page.innerText("body"), /Garage rent/);
  });
}

await test("signing out at the provider ends the session", async () => {
  await anna.goto("/?to=legal");
  await follow(anna, "Service charge");
  await follow(anna, "Withdraw");
  await anna.fill("#reason", "A corrected statement follows.");
  await inspect(anna, "withdraw", "Withdraw this mail?");
  assert.equal(
    (await fetch(`${portal}/oidc/logout/example.org`, { method: "POST", body: "logout_token=a.b.c" })).status,
    400,
  );
  const tab = await anna.context().newPage();
  await tab.goto(`${issuer}/session/end`);
  await tab.click("[name=logout]");
  await tab.waitForURL(/success/);
  await press(anna, "Withdraw");
  await inspect(anna, "expired", "Please sign in again");
  await tab.goto("/");
  await signIn(tab, "anna");
  await shows(tab, "Sign out");
  await press(anna, "Continue");
  await mailTo("legal@example.net", /A corrected statement follows/);
});

await stop();
