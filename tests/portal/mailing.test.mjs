// A mailing in Chromium, step by step as in docs/gateway/mailing-guide.md. `tools/check-portal mailing` runs it.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { setTimeout } from "node:timers/promises";

import { download, drop, enterCode, follow, press, printed, shows } from "./site.mjs";
import { demo, directory, inspect, kill, mailTo, newPage, restart, run, stop } from "./site.mjs";

const ROWS = Number(process.env.ROWS ?? 300);
const ANNA = "anna@example.org";
const TEXT = "Please find enclosed your service charge statement for 2026.";
const NAMES = ["Meier, Ben", "Berg, Ida", "Roth, Urs", "Keller, Zoë"];
// Each file is one line of base64 in its mail.
const pdf = (name) => ({ name, mimeType: "application/pdf", buffer: randomBytes(57).fill("%PDF-", 0, 5) });
const RULES = pdf("House rules.pdf");
const tenants = Array.from({ length: ROWS }, (_, index) => ({
  address: `tenant${index + 1}@example.net`,
  name: NAMES[index % NAMES.length],
  reference: `Harbour ${index + 1}`,
  file: pdf(`Décompte ${index + 1}.pdf`),
}));
// The mailboxes keep only what arrives after the restart.
const [accepting, declining, bouncing, ignoring] = [0, 1, 2, 3].map((kind) =>
  tenants.slice(-8).slice(2 * kind, 2 * kind + 2),
);
// One tenant with two flats, to whom the demo gives a deadline of ten seconds.
for (const tenant of ignoring) Object.assign(tenant, { address: "expire@example.net", name: NAMES[0] });
const rows = tenants.map(({ address, name, reference, file }) =>
  [name, "1,250.00", reference, address, file.name].join("\t"),
);
const table = (lines) => ["Tenants of Harbour Street", "", "Name\tRent\tFlat\tE-mail\tStatement", ...lines].join("\n");
const anna = await newPage();
let mailing;

async function act({ reference }, action) {
  const [api, key] = run("sh", "-c", '. ./env; printf "%s %s" "$FAIRPOST_API" "$FAIRPOST_API_KEY"').split(" ");
  const found = await fetch(`${api}/v1/mails?reference=${reference}`, { headers: { authorization: `Bearer ${key}` } });
  const answer = await fetch(`${demo}/mails/${(await found.json()).mails[0].id}/${action}`, { method: "POST" });
  assert.ok(answer.ok, await answer.text());
}

// Returns the paths of the files in it.
async function unpack(link, folder) {
  run("python3", "-m", "zipfile", "-e", await download(anna, link), join(directory, folder));
  return readdirSync(join(directory, folder), { recursive: true }).map((name) => join(directory, folder, name));
}

async function inspectSummary(name, subject) {
  const page = await newPage();
  await page.goto(demo + (await mailTo(ANNA, new RegExp(`(?<=${subject}[^"]*")/mail/\\d+`))));
  await inspect(page, name, subject);
  await page.context().close();
}

function countMails() {
  const count = "print(sqlite3.connect('gateway/data/gateway.db').execute('SELECT COUNT(*) FROM mails').fetchone()[0])";
  return Number(run("python3", "-c", `import sqlite3; ${count}`));
}

await test("the review lists what is wrong", async () => {
  const { headers } = await fetch(`${demo}/anna`, { redirect: "manual" });
  const [name, value] = headers.get("set-cookie").split(/[=;]/);
  await anna.context().addCookies([{ name, value, url: headers.get("location") }]);
  await anna.goto("/");
  await follow(anna, "Mailings");
  await inspect(anna, "mailings-empty", "No mailings yet");
  await follow(anna, "New mailing");
  await anna.getByLabel("Subject").fill("Service charges 2026");
  await anna.getByLabel("Message").fill(TEXT);
  await anna
    .getByLabel("Table of recipients")
    .fill(table([...rows, `Weber, Eva\t980.00\tYard 1\t\t${tenants[1].file.name}`]));
  const files = tenants.map(({ file }) => ({ ...file, name: file.name.toLowerCase().normalize("NFD") }));
  // A proxy cuts the second batch off, and the next try leaves out the first.
  const batches = [];
  await anna.route(/script=1/, (route) => {
    const count = route.request().postData().split('name="personal"; filename').length - 1;
    return count > 0 && batches.push(count) === 2 ? route.abort() : route.continue();
  });
  const chosen = [...files.slice(1), pdf("Overview for the owner.pdf")].map(({ name, buffer }) => {
    writeFileSync(join(directory, name), buffer);
    return join(directory, name);
  });
  await anna.setInputFiles("#personal", chosen);
  await anna.locator("#personal-refusal:not(:empty)").waitFor();
  await anna.setInputFiles("#personal", chosen);
  await shows(anna, `${ROWS} files`);
  await anna.unroute(/script=1/);
  assert.equal(batches.reduce((sum, count) => sum + count) - batches[1], ROWS);
  await anna.getByLabel("Attachments for everybody").setInputFiles(RULES);
  await shows(anna, RULES.name);
  await inspect(anna, "mailing-compose", `${ROWS} files`);
  await press(anna, "Review and send");
  await inspect(anna, "mailing-problems", "4 problems to correct");
  await anna.getByLabel("Reference").selectOption("C: Flat");
  await press(anna, "Use these columns");
  await anna.getByRole("cell", { name: "Harbour 3", exact: true }).waitFor();
  await follow(anna, "Edit");
  await inspect(anna, "mailing-form-problems", "4 problems to correct");
  await follow(anna, `Row ${ROWS + 4}`);
  const selection = (area) => area.value.slice(area.selectionStart, area.selectionEnd);
  assert.match(await anna.locator("#table").evaluate(selection), /^Weber, Eva\t.*pdf$/);
  await anna.getByLabel("Table of recipients").fill(table(rows));
  await anna.setInputFiles("#personal", files);
  await press(anna, "Review and send");
  await inspect(anna, "mailing-review", `Send ${ROWS} letters`);
  assert.ok((await printed(anna)).includes(TEXT));
  await follow(anna, "Row 5");
  await inspect(anna, "mailing-preview", "Preview of row 5");
  const [tab] = await Promise.all([anna.context().waitForEvent("page"), follow(anna, " 2.pdf")]);
  await tab.waitForURL(/\/files\//);
  assert.ok((await (await anna.request.get(tab.url())).body()).equals(tenants[1].file.buffer));
  await tab.close();
  await follow(anna, "Back to the review");
});

const ODS = fileURLToPath(
  new URL("../../client/gateway/src/frontends/portal/tests/inputs/filtered.ods", import.meta.url),
);

await test("one address with two names is sent only after a confirmation", async () => {
  const page = await anna.context().newPage();
  await page.goto("/new?mailing=1");
  await page.getByLabel("Subject").fill("Parking");
  await page.getByLabel("Message").fill(TEXT);
  await page.getByLabel("Table of recipients").fill("E-mail\tName\nben@example.net\tBen\nben@example.net\tIda");
  await press(page, "Review and send");
  await inspect(page, "mailing-question", "share an address");
  await press(page, "Send 2 letters");
  assert.equal(await page.getAttribute(":focus", "name"), "confirmed");
  await Promise.all([page.waitForEvent("load"), press(page, "Use these columns")]);
  await page.close();
});

await test("a dropped table is loaded, and slips are named", async () => {
  const page = await anna.context().newPage();
  const save = (name, content) => {
    writeFileSync(join(directory, name), content);
    return join(directory, name);
  };
  const text = "E-mail;Name;Rent;File\nben@example.net;Ben Müller;900;ben.pdf\n";
  const csv = save("tenants.csv", Buffer.from(text, "latin1"));
  const workbook = save("tenants.xlsx", "PK");
  await page.goto("/new?mailing=1");
  await page.getByLabel("Subject").fill("New rent");
  await page.getByLabel("Message").fill("Dear {{Name}},\n\nYour rent is now «Rent».");
  await drop(page, "#table", csv, workbook);
  await shows(page, "loaded from one file");
  await drop(page, "#table", workbook);
  await inspect(page, "mailing-workbook", "copy and paste its cells");
  await drop(page, "#table", ODS);
  await page.waitForURL(/saved/);
  await inspect(page, "mailing-ods", "hides or filters them: 4");
  assert.match(await page.inputValue("#table"), /\n\nben@example.net\t\tBen Meier\t01067\t/);
  await Promise.all([page.waitForEvent("load"), drop(page, "#table", csv)]);
  assert.equal(await page.inputValue("#table"), text);
  await drop(page, "#personal", directory);
  await inspect(page, "mailing-loaded", "Open the folder, and select its files");
  await drop(page, "#personal", save("ben.pdf", "<html>Session expired"));
  await shows(page, "1 file");
  await drop(page, "#files", workbook);
  await press(page, "Review and send");
  await inspect(page, "mailing-warnings", "Send 1 letter");
  const warnings = await page.locator(".warning, .note").allTextContents();
  assert.match(warnings.join(), /tenants.xlsx.*{{Name}}, «Rent».*ben.pdf.*filtered out or hidden/);
  await page.close();
});

await test("sending outlasts a stop and a killed gateway", async () => {
  await anna.getByRole("button", { name: `Send ${ROWS} letters` }).dblclick();
  await shows(anna, "Sending continues");
  mailing = anna.url();
  await press(anna, "Stop sending");
  await shows(anna, "were not sent");
  await anna.locator("#progress").waitFor({ state: "detached" });
  await inspect(anna, "mailing-stopped", "were not sent");
  await inspectSummary("summary-incomplete", "Mailing incomplete");
  await press(anna, /Send \d+ letters/);
  await shows(anna, "Sending continues");
  const stopButton = await anna.getByRole("button", { name: "Stop sending" }).elementHandle();
  await stopButton.focus();
  while (countMails() < ROWS / 2) await setTimeout(50);
  await kill("SIGKILL");
  console.log(`killed after ${countMails()} of ${ROWS} rows`);
  assert.ok(countMails() <= ROWS - 8, "too late: use more ROWS");
  // The focus outlasts a failed update of the progress, and a successful one.
  await anna.waitForEvent("requestfailed");
  const later = (await anna.content())
    .replace(/Sent: \d+/, `Sent: ${ROWS - 1}`)
    .replace(/<b>\d+<\/b> Waiting/, "<b>1</b> Waiting");
  await anna.route(mailing, (route) => route.fulfill({ body: later }), { times: 1 });
  await shows(anna, `Sent: ${ROWS - 1}`);
  assert.equal(await anna.textContent(".tiles .waiting b"), "1");
  assert.ok(await stopButton.evaluate((button) => button.matches(":focus")));
  await inspect(anna, "mailing-sending", "Sending continues");
  await anna.getByRole("link", { name: "List (CSV)" }).focus();
  await restart();
  await inspectSummary("summary-sent", "Mailing sent");
  assert.equal(countMails(), ROWS);
  await anna.locator("#progress").waitFor({ state: "detached" });
  assert.equal(await anna.textContent(":focus"), "List (CSV)");
});

await test("failed letters can be printed", async () => {
  for (const { address, file } of accepting) {
    const page = await enterCode(address);
    await press(page, /^Accept/);
    assert.ok(readFileSync(await download(page, "compte")).equals(file.buffer));
    await page.context().close();
  }
  const actions = { accept: accepting, decline: declining, bounce: bouncing, expire: ignoring };
  for (const [action, group] of Object.entries(actions)) for (const tenant of group) await act(tenant, action);
  await anna.goto(mailing);
  await press(anna, "Remind all open");
  await inspect(anna, "mailing", `${ROWS - 8} reminders are on their way`);
  await press(anna, "Mark as handled");
  await shows(anna, "Nothing was marked as handled");
  const printed = (await unpack("Letters for the post", "paper")).filter((path) => path.includes("compte")).sort();
  assert.deepEqual(
    printed.map((path) => readFileSync(path)),
    [...declining, ...bouncing, ...ignoring].map(({ file }) => file.buffer),
  );
  await anna.goto(`${mailing}?status=expired&lang=fr`);
  await inspect(anna, "mailing-filtered", "Téléchargements");
  await anna.goto("/mailings?lang=en");
  await inspect(anna, "mailings", "Undeliverable · 2");
});

await test("filed evidence proves each letter without the gateway", async () => {
  await follow(anna, "Service charges");
  await follow(anna, "Withdraw all open");
  await inspect(anna, "mailing-withdraw", "Withdraw all open letters?");
  await press(anna, "Withdraw all open");
  await inspectSummary("summary-finished", "Mailing finished");
  assert.doesNotMatch(await mailTo(ANNA, /.*/s), /<strong>(?!Mailing)/);
  await anna.goto(mailing);
  await inspect(anna, "mailing-withdrawn", "withdrew this mailing");
  await press(anna, "New mailing with this text");
  assert.equal((await anna.getByLabel("Message").inputValue()).trim(), TEXT);
  await anna.getByLabel("Table of recipients").fill("Owner\tTenant\nolga@example.net\tben@example.net");
  await press(anna, "Review and send");
  await inspect(anna, "mailing-choice", "Several columns");
  await anna.getByLabel("E-mail address").selectOption("B: Tenant");
  await press(anna, "Use these columns");
  await shows(anna, "Send 1 letter");
  await anna.goto(`${mailing}?status=undeliverable`);
  await follow(anna, bouncing[0].address);
  await inspect(anna, "mail-bounced", "Check the address");
  const original = anna.url();
  await press(anna, "Send again");
  await anna.fill("#to", "ola@example.net");
  await press(anna, "Review and send");
  await inspect(anna, "preview-replacement", "This replaces the mail");
  await press(anna, "Send certified mail");
  await mailTo("ola@example.net", /Certified mail from Example Estates/);
  await press(await enterCode("ola@example.net"), /^Accept/);
  await mailTo(ANNA, /Accepted: Service charges/);
  await anna.goto(`${mailing}?status=accepted`);
  // The withdrawn letters count too, besides the five that had failed.
  await inspect(anna, "mailing-replaced", /\d\d+ letters were not accepted/);
  await shows(anna, `First sent to ${bouncing[0].address}`);
  await anna.goto(original);
  await inspect(anna, "mail-replaced", "Sent again to ola@example.net");
  const [, copy] = (await anna.textContent("body")).match(/number (\w+) \(Accepted/);
  await anna.goto(mailing);
  const filed = await unpack("Certificates (ZIP)", "filed");
  assert.match(filed.find((path) => path.includes(copy)), /_certificate-/);
  assert.ok(!filed.some((path) => path.includes("INCOMPLETE")));
  await kill("SIGINT");
  rmSync(join(directory, "demo/gateway"), { recursive: true });

  for (const tenant of tenants) {
    const prefix = `/${tenant.reference.replace(" ", "-")}_`;
    const proofs = filed.filter((path) => path.includes(prefix) && !path.includes(copy)).sort();
    const output = join(directory, `${tenant.reference}.eml`);
    const trust = join(directory, "demo/cluster/cluster.trust");
    const verified = spawnSync("fairpost", ["verify", "--cluster", trust, "--output", output, ...proofs], {
      encoding: "utf8",
    });
    assert.ok(
      verified.status === 0 && verified.stdout.includes(`for ${tenant.address}`),
      verified.stdout + verified.stderr,
    );
    assert.equal(/Verdict +expired/.test(verified.stdout), ignoring.includes(tenant));
    const letter = readFileSync(output, "utf8");
    assert.ok(letter.includes(TEXT));
    assert.deepEqual(
      letter.match(/^[\w+/]{76}$/gm),
      [tenant.file, RULES].map(({ buffer }) => buffer.toString("base64")),
    );
  }
});

await stop();
