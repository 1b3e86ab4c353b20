# Has Envoy report why a request of the policy in ext-proc.yaml ended before any output.
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: EnvoyPatchPolicy
metadata: {name: tollgate-report, namespace: tollgate-example}
spec:
  targetRef: {group: gateway.networking.k8s.io, kind: Gateway, name: example}
  type: JSONPatch
  jsonPatches:
    - type: type.googleapis.com/envoy.config.listener.v3.Listener
      name: tollgate-example/example/http
      operation:
        op: add
        jsonPath: "..filters[?(@.name=='envoy.filters.network.http_connection_manager')].typed_config"
        path: http_filters/0
        value:
          name: tollgate.report
          disabled: true
          typed_config:
            "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
            domain: tollgate.settle
            timeout: 600s
            rate_limit_service:
              transport_api_version: V3
              grpc_service:
                envoy_grpc: {cluster_name: envoyextensionpolicy/tollgate-example/chat/extproc/0, authority: tollgate}
                retry_policy: {retry_on: "5xx,unavailable", num_retries: 200, retry_back_off: {base_interval: 0.1s, max_interval: 5s}}
            rate_limits:
              - apply_on_stream_done: true
                actions:
                  - generic_key: # an empty value makes no call
                      descriptor_key: pending
                      descriptor_value: "%CEL('tollgate' in metadata.filter_metadata ? metadata.filter_metadata['tollgate'].pending : 'bill')%"
                  - generic_key: {descriptor_key: bill, descriptor_value: "%FILTER_STATE(tollgate.bill:PLAIN)%"}
                  - generic_key: {descriptor_key: sent, descriptor_value: "%COMMON_DURATION(DS_RX_BEG:US_TX_BEG)%", default_value: "-"}
                  - generic_key: {descriptor_key: flags, descriptor_value: "%RESPONSE_FLAGS%", default_value: "-"}
                  - generic_key: {descriptor_key: details, descriptor_value: "%RESPONSE_CODE_DETAILS%", default_value: "-"}
                  - generic_key: {descriptor_key: ext_authz, descriptor_value: "%DYNAMIC_METADATA(envoy.filters.http.ext_authz:decision_id)%", default_value: "-"}
    - type: type.googleapis.com/envoy.config.listener.v3.Listener
      name: tollgate-example/example/http
      operation:
        op: add
        jsonPath: "..filters[?(@.name=='envoy.filters.network.http_connection_manager')].typed_config"
        path: http_filters/0
        value:
          name: tollgate.bill
          typed_config:
            "@type": type.googleapis.com/envoy.extensions.filters.http.set_filter_state.v3.Config
            on_request_headers:
              - {object_key: tollgate.bill, factory_key: envoy.string, format_string: {text_format_source: {inline_string: "%UNIQUE_ID%"}}}
    - type: type.googleapis.com/envoy.config.route.v3.RouteConfiguration
      name: tollgate-example/example/http
      operation:
        op: add
        jsonPath: "..routes[?(@.typed_per_filter_config['envoy.filters.http.ext_proc/envoyextensionpolicy/tollgate-example/chat/extproc/0'] exists true)].typed_per_filter_config"
        path: tollgate.report
        value: {"@type": type.googleapis.com/envoy.config.route.v3.FilterConfig, config: {}}
    - type: type.googleapis.com/envoy.config.listener.v3.Listener
      name: tollgate-example/example/http
      operation:
        op: add
        jsonPath: "..http_filters[?(@.name=='envoy.filters.http.ext_proc/envoyextensionpolicy/tollgate-example/chat/extproc/0')].typed_config.grpc_service"
        path: initial_metadata
        value: [{key: tollgate-bill, value: "%FILTER_STATE(tollgate.bill:PLAIN)%"}]
