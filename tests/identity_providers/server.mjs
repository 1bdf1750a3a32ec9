// oidc-provider with its development sign-in pages. Groups are read from a file for each request.
import { generateKeyPairSync } from "node:crypto";
import { readFileSync } from "node:fs";

const [library, port, redirectUri, secret, groupsFile] = process.argv.slice(2);
const { default: Provider } = await import(library);
const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });

const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [
    { client_id: "fleetwarden", client_secret: secret, redirect_uris: [redirectUri], grant_types: ["authorization_code", "refresh_token"] },
  ],
  jwks: { keys: [key] },
  cookies: { keys: [secret] },
  claims: { email: ["email", "email_verified"], groups: ["groups"] },
  pkce: { required: () => true },
  rotateRefreshToken: true,
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, groups: JSON.parse(readFileSync(groupsFile)) }),
  }),
});
provider.use(async (context, next) => {
  await next();
  if (typeof context.body === "string") context.body = context.body.replace(/@import url\(.*?\);/g, ""); // a web font
});
provider.listen(Number(port), "127.0.0.1");
