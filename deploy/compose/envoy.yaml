# Envoy proxies the API, and calls one of the three nodes for a decision on each request.
admin: {address: {socket_address: {address: 127.0.0.1, port_value: 9901}}}
static_resources:
  listeners:
    - name: edge
      address: {socket_address: {address: 0.0.0.0, port_value: 10000}}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: edge
                use_remote_address: true
                http_filters:
                  - name: envoy.filters.http.ratelimit
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
                      # The `limits` in cluster.yaml belong to this domain.
                      domain: tollgate
                      # If Tollgate does not respond, Envoy fails the request with 500.
                      failure_mode_deny: true
                      # Long enough for tries at a silent node, and then an election.
                      timeout: 3s
                      enable_x_ratelimit_headers: DRAFT_VERSION_03
                      rate_limit_service:
                        transport_api_version: V3
                        grpc_service:
                          envoy_grpc: {cluster_name: tollgate}
                          # Retries only calls that no node has processed. `reset` or `unavailable`
                          # would count a request twice if its node dies or times out.
                          retry_policy:
                            num_retries: 3
                            retry_on: connect-failure,refused-stream,reset-before-request
                            # The default back-off waits for up to 1s. Envoy also uses max_interval
                            # as the per-try timeout, so it equals the filter's timeout.
                            retry_back_off: {base_interval: 0.005s, max_interval: 3s}
                            retry_host_predicate:
                              - name: envoy.retry_host_predicates.previous_hosts
                                typed_config:
                                  "@type": type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate
                            host_selection_retry_max_attempts: 3
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes:
                        - match: {prefix: /}
                          route:
                            cluster: api
                            # Sends the descriptor limit=per-user, user=VALUE. Requests without the
                            # x-user header are not checked.
                            rate_limits:
                              - actions:
                                  - generic_key: {descriptor_key: limit, descriptor_value: per-user}
                                  - request_headers: {header_name: x-user, descriptor_key: user}
  clusters:
    - name: tollgate
      type: STRICT_DNS
      # The address of a dead container or pod does not refuse connections: it is silent.
      connect_timeout: 0.25s
      # All calls in flight to a node fail together. By default, Envoy retries only three at a time.
      circuit_breakers: {thresholds: [{max_retries: 1024}]}
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: {http2_protocol_options: {}}
      # A node fails its health checks for 5s before it shuts down, so Envoy stops calling it.
      health_checks:
        - timeout: 1s
          interval: 1s
          no_traffic_interval: 1s
          unhealthy_threshold: 2
          healthy_threshold: 1
          grpc_health_check: {}
          # Envoy would keep a connection to a silent address, and miss the node's return.
          reuse_connection: false
      # Disables panic mode: even if only one node is healthy, Envoy calls only that node.
      common_lb_config: {healthy_panic_threshold: {value: 0}}
      load_assignment:
        cluster_name: tollgate
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: tollgate-a, port_value: 8081}}}
              - endpoint: {address: {socket_address: {address: tollgate-b, port_value: 8081}}}
              - endpoint: {address: {socket_address: {address: tollgate-c, port_value: 8081}}}
    - name: api
      type: STRICT_DNS
      connect_timeout: 1s
      load_assignment:
        cluster_name: api
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: api, port_value: 8080}}}
