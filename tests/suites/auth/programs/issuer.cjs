// An OAuth issuer on a free port, which it prints. The user `ann` logs in and consents at once.
// The argument is the redirect URI of the client `app`.
const { createServer } = require("node:http");

const SCOPES = "read write";

const configuration = {
  clients: [
    {
      client_id: "app",
      client_secret: "secret",
      grant_types: ["authorization_code", "client_credentials", "refresh_token"],
      redirect_uris: [process.argv[2]],
    },
    // The secret must be form-encoded inside Basic (RFC 6749 §2.3.1).
    { client_id: "tollgate", client_secret: "a+b %2F:c", grant_types: [], response_types: [] },
  ],
  scopes: ["openid", "offline_access", ...SCOPES.split(" ")],
  claims: { email: ["email", "email_verified"] },
  conformIdTokenClaims: false,
  issueRefreshToken: () => true,
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true }),
  }),
  features: {
    clientCredentials: { enabled: true },
    devInteractions: { enabled: false },
    introspection: { enabled: true, allowedPolicy: () => true },
    registration: { enabled: true },
    revocation: { enabled: true },
    resourceIndicators: {
      useGrantedResource: () => true,
      getResourceServerInfo: (_, audience) => ({ audience, scope: SCOPES }),
    },
  },
};

async function logIn(provider, request, response) {
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId: "ann", clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  if (params.resource) grant.addResourceScope(params.resource, SCOPES);
  const result = { login: { accountId: "ann" }, consent: { grantId: await grant.save() } };
  await provider.interactionFinished(request, response, result);
}

const server = createServer().listen(0, "127.0.0.1", async () => {
  // `import` alone does not search NODE_PATH.
  const { default: Provider } = await import(require.resolve("oidc-provider"));
  const provider = new Provider(`http://127.0.0.1:${server.address().port}`, configuration);
  const serve = provider.callback();
  let introspections = 0;
  server.on("request", (request, response) => {
    if (request.url === "/introspections") return response.end(`${introspections}`);
    if (request.url.startsWith("/interaction/")) return logIn(provider, request, response);
    if (request.url === "/token/introspection") introspections += 1;
    return serve(request, response);
  });
  console.log(server.address().port);
});
