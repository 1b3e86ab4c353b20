# A commit uses the current quota of the reservation's tier.
needs: calls
config:
  limits:
    words: {by: [client], limit: 10, window: 365d, algorithm: sliding_window}
  tiers:
    pro: {words: 1000}
steps:
  - {call: reserve, limit: &pro {name: words, values: {client: writer}, tier: pro}, with: {hits: 500}, expect: {status: 200}}
  - reload: {tiers: {pro: {words: 2000}}}
  - {call: commit, with: {reservation: "${reservation}", hits: 400}, expect: {body: {charged: 400, uncharged: 0}}}
  - {call: check, limit: *pro, expect: {quota: {words: 2000}, left: {words: 1599}}}
