// A real OpenID provider for tests: node serve.mjs '{"clients": [...], "accounts": {"ben": {"email": ...}}}'
// Prints its issuer URL, and ends when standard input closes. Its login form takes an account's name.

import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import Provider from "oidc-provider";

const { clients, accounts } = JSON.parse(process.argv[2]);
const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
const issuer = `http://127.0.0.1:${server.address().port}`;
// The library's notices must not mix with the issuer.
console.info = console.error;

const provider = new Provider(issuer, {
  clients,
  claims: { email: ["email", "email_verified"], profile: ["name", "given_name", "family_name", "birthdate"] },
  cookies: { keys: ["test"], long: { sameSite: "lax" } },
  features: {
    backchannelLogout: { enabled: true },
    devInteractions: { enabled: false },
    jwtUserinfo: { enabled: true },
  },
  // By default the provider calls no loopback address, and the gateway under test awaits its logout on one.
  fetch: (url, options) => fetch(url, { ...options, dispatcher: undefined }),
  findAccount: (_, sub) => accounts[sub] && { accountId: sub, claims: () => ({ ...accounts[sub], sub }) },
  async loadExistingGrant({ oidc }) {
    const grant = new provider.Grant({ clientId: oidc.client.clientId, accountId: oidc.session.accountId });
    grant.addOIDCScope("openid email profile");
    await grant.save();
    return grant;
  },
});

const serve = provider.callback();
server.on("request", async (request, response) => {
  if (!request.url.startsWith("/interaction/")) return serve(request, response);
  if (request.method === "POST") {
    const accountId = new URLSearchParams(await text(request)).get("login");
    return provider.interactionFinished(request, response, { login: { accountId } });
  }
  response.setHeader("content-type", "text/html");
  response.end('<!doctype html><title>Sign in</title><form method="post"><input name="login"><button>Sign in</button>');
});
console.log(issuer);
process.stdin.on("end", () => process.exit()).resume();
