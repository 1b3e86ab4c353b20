providers: {keys: {api_key: {}}}
route_defaults: {auth: keys}
routes: [{id: a, match: {path: /a}, limits: [plan]}]
#file
limits: {plan: {by: [client], rate: 1/s}}
routes: [{id: b, match: {path: /b}, upstream: shop}]
#file
upstreams: {shop: {endpoints: ["127.0.0.1:1"]}}
