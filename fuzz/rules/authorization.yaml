# Routes whose ids are the first segments of their paths, so that a target can tell which one a request
# may be on.
providers:
  corp:
    jwt:
      issuer: https://idp.example
      audiences: [api]
      claims: {user_prefix: ""}
      algorithms: [HS256]
      # "a secret that only tests may know"
      keys: {inline: '{"keys": [{"kty": "oct", "k": "YSBzZWNyZXQgdGhhdCBvbmx5IHRlc3RzIG1heSBrbm93"}]}'}
  mesh: {certificate: {trust: ["spiffe://prod/"]}}
  behind: {certificate: {trust: ["spiffe://prod/"], from: xfcc, proxies: ["spiffe://prod/gateway"]}}
requirements:
  somebody: {any: [corp, mesh], allow_missing: true}
routes:
  - {id: open, match: {path: /open/*}, auth: none}
  - {id: own, match: {path: /own/*}, auth: corp}
  - {id: optional, match: {path: /optional/*}, auth: somebody}
  - {id: mesh, match: {path: /mesh/*}, auth: mesh}
  - {id: behind, match: {path: /behind/*}, auth: behind}
  - {id: shut, match: {path: /shut/*}, auth: deny}
  - {id: scoped, match: {path: /scoped/*}, auth: corp, scopes: [write]}
  - {id: admin, match: {path: /admin/*}, auth: corp, allow: "'admin' in identity.roles"}
  - {id: hosted, match: {hosts: ["*.shop"], path: /hosted, methods: [GET]}, auth: none}
