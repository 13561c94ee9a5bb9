// Calls every operation of the demo's API with the generated client in ./built: see ./run.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import client from "./built/index.js";

const HOOK = "http://127.0.0.1:3000/fairpost";
const LETTER = { from: "anna@example.org", to: "ben@example.net", subject: "Notice", text: "I quit." };

const calls = [];
const server = createServer(async (request, response) => {
  calls.push({ url: request.url, headers: request.headers, body: await text(request) });
  response.end();
}).listen(3000, "127.0.0.1");

async function start() {
  const options = ["demo", "--dir", "demo", "--api-port", "8025", "--webhook", HOOK, "-o", "json"];
  const child = spawn("fairpost-gateway", options, { stdio: ["ignore", "pipe", "inherit"] });
  for await (const line of createInterface(child.stdout)) return { child, ...JSON.parse(line) };
  throw new Error("the demo did not start");
}
let demo = await start();
after(() => {
  demo.child.kill();
  server.close();
});

const called = new Set();
function api(name, accessToken = demo.api_key) {
  const generated = new client[name](new client.Configuration({ basePath: demo.api, accessToken }));
  return new Proxy({}, { get: (_, method) => called.add(method) && generated[method].bind(generated) });
}
const [mails, evidence, webhooks] = [api("MailsApi"), api("EvidenceApi"), api("WebhooksApi")];
const send = (fields) => mails.sendMail({ newMail: { ...LETTER, ...fields } });
const act = (id, action) => fetch(`${demo.demo}/mails/${id}/${action}`, { method: "POST" });

async function until(find) {
  for (const end = Date.now() + 300_000; Date.now() < end; await sleep(200)) {
    const found = await find();
    if (found) return found;
  }
  throw new Error(`never true: ${find}`);
}

async function webhook(id, type) {
  const matches = (event) => event.data.id === id && event.type === type && event.report?.type !== "relayed";
  const { headers, body } = await until(() => calls.find((call) => matches(JSON.parse(call.body))));
  const mac = createHmac("sha256", Buffer.from(demo.webhook_secret.slice("whsec_".length), "base64"));
  mac.update(`${headers["webhook-id"]}.${headers["webhook-timestamp"]}.${body}`);
  assert.equal(headers["webhook-signature"], `v1,${mac.digest("base64")}`);
  return client.EventFromJSON(JSON.parse(body));
}

async function download(name, id, from = evidence) {
  writeFileSync(name, Buffer.from(await (await from[`get${name}`]({ id })).arrayBuffer()));
  return name;
}

function verify(...files) {
  const options = ["verify", "-o", "json", "--cluster", demo.cluster];
  if (files[0].includes("Certificate")) options.push("--seal-ca", demo.seal_ca);
  return JSON.parse(execFileSync("fairpost", [...options, ...files], { stdio: "pipe" }));
}

for (const [action, stage, verdict, fields] of [
  ["accept", "accepted", "released", { factor: { passphrase: "blue harbour" }, language: "fr" }],
  ["decline", "refused", "refused", { to: "Colleague@example.org" }],
  ["bounce", "undeliverable", "withdrawn", { lastDay: new Date(Date.now() + 5 * 86_400_000) }],
  ["expire", "expired", "expired", { to: "expire+1@example.net" }],
]) {
  test(`${action} gives a webhook and a certificate`, async () => {
    const { id } = await send(fields);
    const response = await act(id, action);
    assert.equal(response.status, 200, await response.text());
    const files = [await download("Certificate", id), "--opening", await download("Opening", id)];
    assert.equal(verify(...files).finding.verdict, verdict);
    assert.equal((await webhook(id, `mail.${stage}`)).data.stage, stage);
    assert.deepEqual([(await act(id, action)).status, (await act(id, "delay")).status], [200, 409]);
  });
}

test("the other downloads verify", async () => {
  const [{ id }] = (await mails.listMails({ stage: "accepted" })).mails;
  await until(async () => (await mails.getMail({ id })).posted);
  const files = [await download("Proof", id), "--mail", await download("SealedMail", id)];
  assert.equal(verify(...files).finding.verdict, "released");
  const withoutContent = await download("CertificateWithoutContent", id);
  // Exit code 5: the proof is valid, but there is no content to check.
  assert.throws(
    () => verify(withoutContent),
    ({ status, stdout }) => status === 5 && JSON.parse(stdout).finding.verdict === "released",
  );
  for (const name of ["Posting", "PostingCertificate"]) assert.equal(verify(await download(name, id)).claim, "posting");
});

test("open mails are delayed, reminded and withdrawn", async () => {
  const attachments = [{ name: "notice.pdf", content: "" }];
  const batch = await mails.sendBatch({ newBatch: { ...LETTER, attachments, to: ["a@example.net", "b@example.net"] } });
  const [{ id, exchange, emptyAttachments }, other] = batch.mails;
  assert.deepEqual(emptyAttachments, ["notice.pdf"]);
  const inbox = async () => (await fetch(`${demo.demo}/mailbox/${LETTER.from}`)).text();
  await until(async () => /\(0\sbytes\):\snotice.pdf/.test(await inbox()));
  assert.deepEqual([(await act(id, "expire")).status, (await act("none", "accept")).status], [409, 404]);
  await act(id, "delay");
  assert.equal((await webhook(id, "mail.report")).report.type, "delayed");
  assert.equal((await mails.remindRecipient({ id })).id, id);
  const support = api("SupportApi", demo.support_token);
  assert.equal((await support.findRecipientsMails({ to: "a@example.net" })).mails[0].exchange, exchange);
  await support.resendInvitation({ exchange });
  await mails.withdrawMail({ id, withdrawal: { notifyRecipient: true, reason: "A correction follows." } });
  await mails.withdrawMail({ id: other.id });
  for (const mail of batch.mails) await webhook(mail.id, "mail.withdrawn");
  assert.ok((await mails.getUsage()).usage[0].mails > 0);
});

test("received mails are answered and filed", async () => {
  const receiving = api("ReceivingApi", demo.receiving_key);
  const arrive = async () => (await fetch(`${demo.demo}/send?to=${LETTER.from}`, { method: "POST" })).json();
  const [wanted, unwanted] = [await arrive(), await arrive()];
  const listed = (await receiving.listReceivedMails({})).mails.filter(({ to }) => to === LETTER.from);
  assert.deepEqual(listed.map(({ id }) => id), [wanted.id, unwanted.id]);
  assert.equal((await receiving.acceptReceivedMail(wanted)).stage, "accepted");
  assert.equal((await receiving.declineReceivedMail(unwanted)).stage, "refused");
  assert.match(await (await receiving.getReceivedLetter(wanted)).text(), /^Subject: Objection/m);
  for (const [{ id }, verdict] of [[wanted, "released"], [unwanted, "refused"]]) {
    await until(async () => (await receiving.getReceivedMail({ id })).decided);
    assert.equal(verify(await download("ReceivedCertificate", id, receiving)).finding.verdict, verdict);
  }
});

test("webhooks are managed, and stay on this machine", async () => {
  const { id, secret } = await webhooks.addWebhook({ newWebhook: { url: `${HOOK}/2`, events: ["mail.accepted"] } });
  assert.deepEqual((await webhooks.getWebhook({ id })).events, ["mail.accepted"]);
  assert.notEqual((await webhooks.rollWebhookSecret({ id })).secret, secret);
  assert.equal((await webhooks.enableWebhook({ id })).disabled, null);
  assert.equal((await webhooks.testWebhook({ id })).delivered, true);
  const [event] = (await webhooks.listEvents({ after: "0", type: "mail.accepted" })).events;
  assert.equal((await webhooks.resendEvent({ id, event: event.id })).type, "mail.accepted");
  await webhooks.removeWebhook({ id });
  // Not the origin of --webhook, although it is this test's server.
  const other = await webhooks.addWebhook({ newWebhook: { url: "https://localhost:3000/" } });
  assert.match((await webhooks.testWebhook(other)).failure, /The demo calls only/);
  assert.equal((await webhooks.listWebhooks()).webhooks.length, 2);
});

test("every operation was called, and has usable types", async () => {
  assert.equal((await api("DescriptionApi").explainProblem({ code: "not_found" })).code, "not_found");
  const operations = Object.values((await api("DescriptionApi").getDescription()).paths).flatMap(Object.values);
  const names = operations.map(({ operationId }) => operationId.replace(/_(.)/g, (_, first) => first.toUpperCase()));
  assert.deepEqual([...called].sort(), names.sort());
  const model = (name) => readFileSync(`built/models/${name}`, "utf8");
  for (const name of readdirSync("built/models")) assert.doesNotMatch(model(name), /interface \w+ {\s*}/);
  assert.match(model("Event.d.ts"), /type: string;/);
  assert.match(model("Problem.d.ts"), /code: string;/);
});

test("a killed demo leaves nothing, and resumes", async () => {
  const { id } = await send();
  const before = demo;
  demo.child.kill("SIGKILL");
  await once(demo.child, "exit");
  await until(() => !/fairpost|master|qmgr|smtp/.test(execFileSync("ps", ["-eo", "comm"])));
  demo = await start();
  assert.deepEqual([demo.api_key, demo.webhook_secret], [before.api_key, before.webhook_secret]);
  assert.equal(verify("Certificate").seal.status, "trusted");
  assert.equal((await act(id, "accept")).status, 200);
  await webhook(id, "mail.accepted");
  assert.equal(verify(await download("Certificate", id)).seal.status, "trusted");
});
