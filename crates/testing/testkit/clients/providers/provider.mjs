// An OpenID Connect provider on loopback, made of the package oidc-provider. Its only user is carol.
//
//   node provider.mjs PACKAGES PORT SECRETS REDIRECT_URI
//
// A POST to /control changes `state`. Every token and code is added to SECRETS/issued, so that a test can search logs for them.
import { generateKeyPairSync, sign } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import { createServer } from "node:https";
import { json } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";

const [packages, port, secrets, redirectUri] = process.argv.slice(2);
const { default: Provider } = await import(`${packages}/node_modules/oidc-provider/lib/index.js`);
const read = (name) => readFileSync(`${secrets}/${name}`, "utf8");
const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });

// `change` replaces fields of the discovery document or claims of a token, by their names in the answer. A text replaces the whole token, and null removes it.
// `busy` counts the polls that will get a 429, and `delay` holds the answer to a refresh back, in milliseconds.
const state = { groups: [], lifetime: 3600, down: false, keysDown: false, change: {}, busy: 0, delay: 0, refreshes: 0, polls: [] };

// The package's own pages load fonts from elsewhere.
const page = (body) => `<!doctype html><title>Provider</title>${body}`;
const deviceForm = (ctx, form) => (ctx.body = page(`${form}<button form="${/id="([^"]+)"/.exec(form)[1]}">Continue</button>`));

const onDevice = { response_types: [], grant_types: ["urn:ietf:params:oauth:grant-type:device_code", "refresh_token"] };

const provider = new Provider(`https://127.0.0.1:${port}`, {
  clients: [
    { client_id: "console", client_secret: read("client.secret"), redirect_uris: [redirectUri] },
    { client_id: "cli", token_endpoint_auth_method: "none", ...onDevice },
    { client_id: "confidential", client_secret: read("client.secret"), ...onDevice },
  ],
  jwks: { keys: [{ ...privateKey.export({ format: "jwk" }), kid: "only" }] },
  cookies: { keys: ["only for tests"] },
  pkce: { required: () => true },
  claims: { profile: ["preferred_username", "groups"] },
  rotateRefreshToken: true,
  conformIdTokenClaims: false,
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, preferred_username: sub, groups: state.groups }) }),
  extraTokenClaims: (_, token) => ({ preferred_username: token.accountId, groups: state.groups }),
  ttl: { AccessToken: () => state.lifetime, IdToken: () => state.lifetime },
  renderError: (ctx, error) => (ctx.body = page(JSON.stringify(error))),
  features: {
    devInteractions: { enabled: false },
    revocation: { enabled: true },
    deviceFlow: {
      enabled: true,
      userCodeInputSource: deviceForm,
      userCodeConfirmSource: deviceForm,
      successSource: (ctx) => (ctx.body = page("The device is logged in.")),
    },
    resourceIndicators: {
      defaultResource: () => "urn:thalweg",
      useGrantedResource: () => true,
      getResourceServerInfo: () => ({ scope: "", audience: "thalweg", accessTokenFormat: "jwt" }),
    },
  },
});

function changed(token, change) {
  if (typeof change === "string") return change;
  const [header, claims] = token.split(".");
  const fields = { ...JSON.parse(Buffer.from(claims, "base64url")), ...change };
  const text = `${header}.${Buffer.from(JSON.stringify(fields)).toString("base64url")}`;
  return `${text}.${sign("sha256", Buffer.from(text), privateKey).toString("base64url")}`;
}

provider.use(async (ctx, next) => {
  await next();
  if (ctx.oidc?.route === "discovery") Object.assign(ctx.body, state.change.discovery);
  // AD FS names the address twice.
  if (ctx.oidc?.route === "device_authorization") Object.assign(ctx.body, { interval: 1, verification_url: ctx.body.verification_uri });
  if (ctx.oidc?.route !== "token") return;
  if (ctx.oidc.params?.device_code) state.polls.push(Date.now());
  if (ctx.body.error === "authorization_pending" && state.busy > 0) {
    state.busy -= 1;
    Object.assign(ctx, { status: 429, body: { error: "slow_down" } });
  }
  if (ctx.oidc.params?.refresh_token) {
    state.refreshes += 1;
    await setTimeout(state.delay);
  }
  for (const name of ["access_token", "id_token"]) {
    if (state.change[name] === null) delete ctx.body[name];
    if (state.change[name] && ctx.body[name]) ctx.body[name] = changed(ctx.body[name], state.change[name]);
  }
  const issued = [ctx.oidc.params?.code, ctx.body.access_token, ctx.body.id_token, ctx.body.refresh_token];
  appendFileSync(`${secrets}/issued`, issued.filter(Boolean).join("\n") + "\n");
});

// One page for the login and the consent.
async function interact(request, response) {
  const { params } = await provider.interactionDetails(request, response);
  const answer = new URL(request.url, provider.issuer).searchParams.get("answer");
  if (answer === "no") return provider.interactionFinished(request, response, { error: "access_denied", error_description: "carol said no" });
  if (answer !== "yes") {
    response.setHeader("content-type", "text/html");
    return response.end(page('<form><button name="answer" value="yes">Sign In</button><button name="answer" value="no">Deny</button></form>'));
  }
  const grant = new provider.Grant({ accountId: "carol", clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  return provider.interactionFinished(request, response, { login: { accountId: "carol" }, consent: { grantId: await grant.save() } });
}

const serve = provider.callback();
createServer({ cert: read("server.pem"), key: read("server.key") }, async (request, response) => {
  if (request.url === "/control") return response.end(JSON.stringify(Object.assign(state, await json(request))));
  if (state.down || (state.keysDown && request.url === "/jwks")) return request.socket.destroy();
  if (!request.url.startsWith("/interaction/")) return serve(request, response);
  await interact(request, response).catch((error) => response.end(String(error)));
}).listen(Number(port), "127.0.0.1");
