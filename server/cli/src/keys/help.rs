//! Help texts of `tollgate keys` and its subcommands.

pub(super) const AFTER_HELP: &str = "\
A route accepts API keys if its `auth` names an `api_key` provider. Changes
require the role `operator` and normally reach all nodes within milliseconds.
The default subcommand is `list`.

Examples:
  tollgate keys create --client acme --tier pro  print a new key once
  tollgate keys list --client acme
  tollgate keys rotate ID                        issue a new secret
  tollgate keys revoke ID --yes                  reject the key permanently";

pub(super) const CREATE_HELP: &str = "\
With the default `authorization.api_keys.prefix`, a key matches
`tg_[0-9A-Za-z]{10}_[0-9A-Za-z]{49}`. The group of ten characters is its public
ID. A key never expires unless you pass `--expires`.

`--limit` overrides the tier's quota, which overrides the limit's own. The
configuration must have the tier, at least as `NAME: {}`.

Examples:
  tollgate keys create --client acme --tier pro
  tollgate keys create --client acme --scope orders:read --expires 90d
  tollgate keys create --client acme --limit plan=500/m
        override the tier's quota for the limit `plan`
  tollgate keys create --client acme --limit streams=16
        allow 16 requests in flight in the concurrency limit `streams`
  tollgate keys create --client acme --label env=ci --allow-from 192.0.2.0/24
  tollgate keys create --client acme -o name > key";

pub(super) const LIST_HELP: &str = "\
The last use has the precision of a minute, and can take a minute to appear. It
is `unknown` if none is recorded, but the key is older than the recording.
`--unused` counts only the time in which uses were recorded.

Examples:
  tollgate keys list
  tollgate keys list --client acme -o json | jq '.keys[].id'
  tollgate keys list --status suspended
  tollgate keys list --status active --unused 90d
  tollgate keys list --old-pepper";

pub(super) const SHOW_HELP: &str = "\
Examples:
  tollgate keys show ID";

pub(super) const UPDATE_HELP: &str = "\
Each flag replaces the whole attribute, but `--label` keeps the other labels.
Attributes without a flag stay unchanged. A new tier or quota applies
immediately to the same counter, so used quota stays used.

Examples:
  tollgate keys update ID --tier enterprise
  tollgate keys update ID --limit plan=500/m --limit writes=20/m
  tollgate keys update ID --no-limits
  tollgate keys update ID --label env=prod --label trial=
  tollgate keys update ID --allow-from 192.0.2.0/24,2001:db8::/32
  tollgate keys update ID --expires 30d --dry-run";

pub(super) const ROTATE_HELP: &str = "\
The key keeps its ID, attributes, last use and used quota. A key has at most two
valid secrets. While both are valid, you can rotate only with `--overlap 0s`,
which invalidates both immediately.

Examples:
  tollgate keys rotate ID               the old secret is valid for a day
  tollgate keys rotate ID --overlap 0s  invalidate a leaked secret now";

pub(super) const SUSPEND_HELP: &str = "\
Requests with the key get 403 until you run `tollgate keys resume`. Requests
with a wrong secret get 401.

Examples:
  tollgate keys suspend ID --yes";

pub(super) const RESUME_HELP: &str = "\
Examples:
  tollgate keys resume ID";

pub(super) const REVOKE_HELP: &str = "\
Requests with the key get 403, or 401 with
`authorization.api_keys.revoked: unauthenticated`. Requests with a wrong secret
get 401.

Examples:
  tollgate keys revoke ID --dry-run  show the key and its client
  tollgate keys revoke ID --yes";

pub(super) const DELETE_HELP: &str = "\
Requests with the key get 401, as for an unknown key.

Examples:
  tollgate keys delete ID --yes";

pub(super) const IMPORT_HELP: &str = "\
Clients keep using their existing keys. The import requires a pepper in
`authorization.api_keys.peppers`.

A CSV file has a header line with `key` and `client`, and optionally `name`,
`user`, `tier`, `roles`, `scopes` and `expires_seconds`. Separate several roles
or scopes with spaces, commas or semicolons. The file may use commas, semicolons
or tabs as delimiters, in UTF-8 or UTF-16. It can have up to 1,000,000 keys and
512 MiB, and 1 MiB in a row.

If the other system stores only hashes, give a column `sha256` in place of
`key`. It has the unsalted SHA-256 of each whole key, in hexadecimal, base64 or
base64url. In a file with neither column, one named `hash`, `key_hash`,
`hashed_key`, `token_hash` or `api_key_hash` is taken as that.

Other columns are ignored with a note, unless they restrict a key. A row is
skipped if a column such as `status`, `enabled`, `revoked` or `deleted_at` marks
it as inactive, if `not_before` is in the future, or if `remaining` is 0. A
column such as `allow_from` or `allowed_ips` sets the key's networks.
A column such as `expires_at` or `valid_until` sets the expiry, as a date (UTC
unless it has an offset) or a Unix time in seconds.

Markers for missing values, such as `NULL`, `\\N`, `None` and `#N/A`, are read as
empty. In `key` and `client`, they count as placeholders.

In a spreadsheet, format the key column as text: a number loses its leading
zeros and all digits after the 15th. A key such as `1.23457E+15` is an error.

From Kong's declarative configuration, the command imports consumers with their
`keyauth_credentials`, ACL groups as roles, and the `allow` list of a consumer's
or consumer group's `ip-restriction` as networks. It skips the keys of a
consumer that has a `deny` list there, or that `request-termination` or a global
`acl` plugin blocks. A `ttl` counts from the key's `created_at`, or else from
now; a Unix time in it is the expiry.

Expired keys are skipped. Notes on standard error name each skipped key and
setting. An import never changes or blocks a key that the node already has.

Placeholders such as `$KEY`, `${KEY}`, `{{ KEY }}`, `%KEY%`, `<your-key>` and
`changeme` are errors without `--allow-placeholders`. A key assigned to two
clients, in the file or on the node, is also an error.

The command reports all errors at once, and imports nothing unless the whole
file is valid. Repeating an import adds only new keys, so run it again after a
connection failure.

Examples:
  tollgate keys import keys.csv --dry-run  count the new keys
  tollgate keys import keys.csv
  tollgate keys import kong.yaml --tier free";
