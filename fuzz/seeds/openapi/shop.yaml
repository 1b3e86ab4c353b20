openapi: 3.1.0
servers: [{url: 'https://{host}/v1', variables: {host: {default: shop.example}}}]
security: [{key: []}]
paths:
  /orders/{order-id}.json: {get: &get {operationId: getOrder}, put: {<<: *get, security: []}}
  /orders/{id}:refund?beta=true: {post: {security: [{staff: [], oauth: [a]}, {oauth: [b]}]}}
  /offers: {get: {security: [{}, {oauth: [read]}]}}
  /deals: {$ref: '#/paths/~1offers'}
components:
  securitySchemes:
    key: {type: apiKey, in: header, name: x-key}
    staff: {type: http, scheme: basic}
    oauth: {type: oauth2}
