# Envoy 1.40 proxies a service on localhost:3000. Tollgate, on localhost:8081, authorizes each
# request, and follows it to its end if it holds a slot or an estimate. Only routes that need a body
# get it. Replace PROXY_TOKEN with a token of the role `caller`: see docs/guides/envoy.md.
layered_runtime:
  layers:
  - name: static # expands the %…% in the descriptor
    static_layer: {envoy.reloadable_features.enable_formatter_for_ratelimit_action_descriptor_value: true}
static_resources:
  listeners:
  - address: {socket_address: {address: 127.0.0.1, port_value: 10000}}
    filter_chains:
    - filters:
      - name: envoy.filters.network.http_connection_manager
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: api
          use_remote_address: true
          normalize_path: true
          merge_slashes: true
          route_config:
            virtual_hosts:
            - name: all
              domains: ["*"]
              routes:
              # Without `idle_timeout`, Envoy ends an answer that is silent for five minutes.
              - {match: {prefix: /}, route: {cluster: api, timeout: 600s, idle_timeout: 600s}}
          http_filters:
          # These two filters report why a request ended before its decision or output, which ext_proc
          # does not show. They make no call for other requests.
          - name: envoy.filters.http.set_filter_state
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.set_filter_state.v3.Config
              on_request_headers:
              - {object_key: tollgate.ext_proc.bill, factory_key: envoy.string, format_string: {text_format_source: {inline_string: "%UNIQUE_ID%"}}}
          - name: envoy.filters.http.ratelimit
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
              domain: tollgate.settle
              timeout: 600s
              rate_limit_service:
                transport_api_version: V3
                grpc_service:
                  envoy_grpc: {cluster_name: tollgate-reports}
                  retry_policy: {retry_on: "5xx,unavailable", num_retries: 200, retry_back_off: {base_interval: 0.1s, max_interval: 5s}}
                  initial_metadata: [{key: authorization, value: "Bearer PROXY_TOKEN"}]
              rate_limits:
              - apply_on_stream_done: true
                actions:
                - generic_key: # an empty value makes no call
                    descriptor_key: pending
                    descriptor_value: "%CEL('tollgate' in metadata.filter_metadata ? metadata.filter_metadata['tollgate'].pending : 'bill')%"
                - generic_key: {descriptor_key: bill, descriptor_value: "%FILTER_STATE(tollgate.ext_proc.bill:PLAIN)%"}
                - generic_key: {descriptor_key: sent, descriptor_value: "%COMMON_DURATION(DS_RX_BEG:US_TX_BEG)%", default_value: "-"}
                - generic_key: {descriptor_key: flags, descriptor_value: "%RESPONSE_FLAGS%", default_value: "-"}
                - generic_key: {descriptor_key: details, descriptor_value: "%RESPONSE_CODE_DETAILS%", default_value: "-"}
                - generic_key: {descriptor_key: ext_authz, descriptor_value: "%DYNAMIC_METADATA(envoy.filters.http.ext_authz:decision_id)%", default_value: "-"}
          - name: envoy.filters.http.ext_proc
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.ext_proc.v3.ExternalProcessor
              grpc_service:
                envoy_grpc: {cluster_name: tollgate}
                initial_metadata:
                - {key: authorization, value: "Bearer PROXY_TOKEN"}
                - {key: tollgate-bill, value: "%FILTER_STATE(tollgate.ext_proc.bill:PLAIN)%"}
                - {key: tollgate-request-body, value: on-demand}
              failure_mode_allow: false
              status_on_error: {code: ServiceUnavailable}
              processing_mode: {response_body_mode: STREAMED, response_trailer_mode: SEND}
              allow_mode_override: true
              allow_content_length_header: true
              message_timeout: 130s # an upload and a queue take up to a minute each
              request_attributes: [source.address, metadata.filter_metadata.tollgate.decision_id]
              response_attributes: [response.code_details, upstream.local_address]
              metadata_options:
                receiving_namespaces: {untyped: [tollgate]}
                forwarding_namespaces: {untyped: [envoy.filters.http.ext_authz]} # shows a second decision
          - name: envoy.filters.http.router
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
  clusters:
  - name: tollgate # each running request has a stream
    circuit_breakers: {thresholds: [{max_requests: 20000, max_pending_requests: 20000}]}
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config:
          # Ends the requests of a silent node before their slots expire.
          http2_protocol_options: {connection_keepalive: {interval: 5s, timeout: 10s}}
    load_assignment:
      cluster_name: tollgate
      endpoints: [lb_endpoints: [endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 8081}}}]]
  - name: api
    load_assignment:
      cluster_name: api
      endpoints: [lb_endpoints: [endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 3000}}}]]
  - name: tollgate-reports # the same nodes; the reports of an outage must not take the requests' room
    circuit_breakers: {thresholds: [{max_retries: 10000, max_requests: 20000, max_pending_requests: 20000}]}
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: {http2_protocol_options: {}}
    load_assignment:
      cluster_name: tollgate-reports
      endpoints: [lb_endpoints: [endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 8081}}}]]
