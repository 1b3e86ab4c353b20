# Envoy 1.40 proxies a language model on localhost:3000. Tollgate, on localhost:8081, admits each
# request and holds its estimated cost. When the request ends, Envoy reports the real cost.
# Replace PROXY_TOKEN with a token of the role `caller`: see docs/guides/envoy.md.
#
# A chat stream has usage only if the client sets `stream_options.include_usage`. Otherwise it is
# charged its estimate, or one token for each event with text if that costs more.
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
          stat_prefix: llm
          use_remote_address: true
          route_config:
            virtual_hosts:
            - name: all
              domains: ["*"]
              routes:
              - match: {prefix: /}
                # Envoy cannot renew a hold, so `hold_for` of Tollgate's route must exceed this.
                route: {cluster: llm, timeout: 300s, idle_timeout: 300s}
                typed_per_filter_config:
                  envoy.filters.http.ext_authz:
                    "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute
                    check_settings: {context_extensions: {tollgate.reports_end: "true", tollgate.refunds: "true"}}
          http_filters:
          # These two filters refund the fixed costs of a request whose decision does not arrive.
          - name: envoy.filters.http.set_filter_state
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.set_filter_state.v3.Config
              on_request_headers:
              - {object_key: tollgate.bill, factory_key: envoy.string, format_string: {text_format_source: {inline_string: "%UNIQUE_ID%"}}}
          - name: envoy.filters.http.ratelimit
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
              domain: tollgate.settle
              timeout: 604800s
              rate_limit_service:
                transport_api_version: V3
                grpc_service:
                  envoy_grpc: {cluster_name: tollgate-voids}
                  retry_policy: {retry_on: "5xx,unavailable", num_retries: 1000000, retry_back_off: {base_interval: 0.1s, max_interval: 5s}}
                  initial_metadata: [{key: authorization, value: "Bearer PROXY_TOKEN"}]
              rate_limits:
              - apply_on_stream_done: true
                actions:
                - generic_key: # an empty value makes no call
                    descriptor_key: undecided
                    descriptor_value: >-
                      %CEL(!('envoy.filters.http.ext_authz' in metadata.filter_metadata)
                      || 'reason' in metadata.filter_metadata['envoy.filters.http.ext_authz']
                      && metadata.filter_metadata['envoy.filters.http.ext_authz'].reason in ['timed_out', 'disk_fault'] ? 'true' : '')%
                - generic_key: {descriptor_key: bill, descriptor_value: "%FILTER_STATE(tollgate.bill:PLAIN)%"}
                - generic_key: {descriptor_key: sent, descriptor_value: "%COMMON_DURATION(DS_RX_BEG:US_TX_BEG)%", default_value: "-"}
          # Reports the request's end, and repeats that through an outage of Tollgate.
          - name: envoy.filters.http.ratelimit
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
              domain: tollgate.settle
              timeout: 604800s
              rate_limit_service:
                transport_api_version: V3
                grpc_service:
                  envoy_grpc: {cluster_name: tollgate}
                  retry_policy: {retry_on: "5xx,unavailable", num_retries: 1000000, retry_back_off: {base_interval: 0.1s, max_interval: 5s}}
                  initial_metadata: [{key: authorization, value: "Bearer PROXY_TOKEN"}]
              rate_limits:
              - apply_on_stream_done: true # refunds fixed costs if no upstream was reached
                actions:
                - metadata: {descriptor_key: receipt, metadata_key: {key: envoy.filters.http.ext_authz, path: [key: receipt]}}
                - generic_key: {descriptor_key: sent, descriptor_value: "%COMMON_DURATION(DS_RX_BEG:US_TX_BEG)%", default_value: "-"}
              - apply_on_stream_done: true
                actions:
                # Envoy makes no call if a value is missing, so all but `hold` have a default.
                - metadata: {descriptor_key: hold, metadata_key: {key: envoy.filters.http.ext_authz, path: [key: hold]}}
                - generic_key: {descriptor_key: sent, descriptor_value: "%COMMON_DURATION(DS_RX_BEG:US_TX_BEG)%", default_value: "-"}
                - generic_key: {descriptor_key: responded, descriptor_value: "%COMMON_DURATION(DS_RX_BEG:US_RX_BEG)%", default_value: "-"}
                - generic_key: {descriptor_key: complete, descriptor_value: "%COMMON_DURATION(DS_RX_BEG:US_RX_END)%", default_value: "-"}
                - generic_key: {descriptor_key: status, descriptor_value: "%RESPONSE_CODE%", default_value: "-"}
                - generic_key: {descriptor_key: flags, descriptor_value: "%RESPONSE_FLAGS%", default_value: "-"}
                - generic_key: {descriptor_key: bytes, descriptor_value: "%BYTES_SENT%", default_value: "-"}
                - generic_key: {descriptor_key: metadata, descriptor_value: "%DYNAMIC_METADATA(envoy.content_parsers.json):8192%", default_value: "-"}
          - name: envoy.filters.http.ext_authz
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
              transport_api_version: V3
              grpc_service:
                envoy_grpc: {cluster_name: tollgate}
                timeout: 1s
                initial_metadata:
                - {key: authorization, value: "Bearer PROXY_TOKEN"}
                - {key: tollgate-bill, value: "%FILTER_STATE(tollgate.bill:PLAIN)%"}
                - {key: tollgate-client-address, value: "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"}
          - name: envoy.filters.http.ratelimit
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
              domain: tollgate.settle
              timeout: 60s # lets the retries outlast a restart of Tollgate
              failure_mode_deny: true
              rate_limit_service:
                transport_api_version: V3
                grpc_service:
                  envoy_grpc: {cluster_name: tollgate}
                  retry_policy: {retry_on: "5xx,unavailable", num_retries: 60, retry_back_off: {base_interval: 0.1s, max_interval: 2s}}
                  initial_metadata: [{key: authorization, value: "Bearer PROXY_TOKEN"}]
              rate_limits:
              - actions: # confirms that the request runs
                - metadata: {descriptor_key: start, metadata_key: {key: envoy.filters.http.ext_authz, path: [key: hold]}}
          # Reads JSON bodies as they pass; json_to_metadata would buffer them, and fail on large
          # ones. List what your costs read: headers, trailers, and each JSON pointer's first name.
          - name: envoy.filters.http.lua
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua
              default_source_code:
                inline_string: |
                  local headers, trailers = {"x-cost", "grpc-status"}, {"x-cost", "grpc-status"}
                  local members = {usage = 1, model = 1, status = 1, usageMetadata = 1, modelVersion = 1}
                  local kinds = {
                    content = "text", reasoning_content = "text", reasoning = "text", refusal = "text",
                    arguments = "text", delta = "text", text = "text", thinking = "text", partial_json = "text",
                    finish_reason = "finish", finishReason = "finish", stop_reason = "finish", model = "model",
                  }
                  -- Each event with text is at least one token, and usage is final only after the last.
                  local function read_line(line, seen)
                    local found = {}
                    for name, value in line:gmatch('"([%w_]+)": ?"([^"]+)') do
                      local kind = kinds[name] or "other"
                      found[kind] = found[kind] or value
                    end
                    if found.text then seen.deltas, seen.last = (seen.deltas or 0) + 1, "text" end
                    if found.finish then seen.last = "finish" end
                    if found.model then seen["body:/model"] = '"' .. found.model .. '"' end
                    if line:find('"choices": ?%[%]') and line:find('"usage": ?{') then seen.last = "usage" end
                    if line:find('"error": ?[{"]') or line:find('type": ?"error"') then seen["body:/error"] = true end
                    -- OpenAI's SDK can hang up here, before the body ends.
                    if line:find("^data: ?%[DONE%]") then seen.done = true end
                  end
                  function envoy_on_response(handle)
                    local namespace = "envoy.content_parsers.json"
                    local function is_long(key, value) return #tostring(value) > (key:find("usage") and 4096 or 256) end
                    local function set(key, value)
                      handle:streamInfo():dynamicMetadata():set(namespace, key, not is_long(key, value) and value or "-")
                    end
                    for _, name in ipairs(headers) do set("header:" .. name, handle:headers():get(name)) end
                    local is_events = (handle:headers():get("content-type") or ""):find("event-stream", 1, true)
                    local seen, depth, kept, quoted, escaped = {}, 0, "", false, false
                    for chunk in handle:bodyChunks() do
                      local text, from = chunk:length() > 0 and chunk:getBytes(0, chunk:length()) or "", 1
                      if is_events then
                        text = kept .. text
                        local lines = text:match("^.*[\r\n]") or ""
                        for line in lines:gmatch("[^\r\n]+") do read_line(line, seen) end
                        kept = text:sub(#lines + 1):sub(-8192)
                        for key, value in pairs(seen) do set(key, value) end
                        -- A server may echo a long model name, which would crowd out the usage.
                        for key, value in pairs(handle:streamInfo():dynamicMetadata():get(namespace) or {}) do
                          if is_long(key, value) then set(key, nil) end
                        end
                      else
                        for at = 1, #text do
                          local byte = text:byte(at) -- 34 is ", 44 is a comma, 92 is \, 123 is {, 125 is }
                          if escaped then escaped = false
                          elseif byte == 34 then quoted = not quoted
                          elseif quoted then escaped = byte == 92
                          elseif byte == 44 or byte == 123 or byte == 125 then
                            if depth == (byte == 123 and 0 or 1) then -- between members of an outermost object
                              local name, value = (kept .. text:sub(from, at - 1)):match('^%s*"(.-)"%s*:%s*([^n%s].*)')
                              if members[name] then set("body:/" .. name, value) end
                              if name == "error" then set("body:/error", true) end
                              kept, from = "", at + 1
                            end
                            if byte ~= 44 then depth = depth + (byte == 123 and 1 or -1) end
                          end
                        end
                        if depth > 0 then set("last", "json") end
                        if #kept < 8192 then kept = kept .. text:sub(from) end
                      end
                    end
                    local last = handle:trailers()
                    for _, name in ipairs(trailers) do set("trailer:" .. name, last and last:get(name)) end
                  end
          # Reads event streams. Add a rule for each JSON pointer that a cost reads.
          - name: envoy.filters.http.sse_to_metadata
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.sse_to_metadata.v3.SseToMetadata
              response_rules:
                max_event_size: 10485760 # `response.completed` repeats the whole answer
                content_parser:
                  name: envoy.content_parsers.json
                  typed_config:
                    "@type": type.googleapis.com/envoy.extensions.content_parsers.json.v3.JsonContentParser
                    rules:
                    - rule: {selectors: [key: usage], on_present: {key: "body:/usage"}}
                    - rule: {selectors: [key: response, key: usage], on_present: {key: "body:/response/usage"}}
                    - rule: {selectors: [key: response, key: model], on_present: {key: "body:/response/model"}}
                    - rule: {selectors: [key: response, key: status], on_present: {key: "body:/response/status"}}
                    - rule: {selectors: [key: message, key: usage], on_present: {key: "body:/message/usage"}}
                    - rule: {selectors: [key: message, key: model], on_present: {key: "body:/message/model"}}
                    - rule: {selectors: [key: x_groq, key: usage], on_present: {key: "body:/x_groq/usage"}}
                    - rule: {selectors: [key: interaction, key: usage], on_present: {key: "body:/interaction/usage"}}
                    - rule: {selectors: [key: interaction, key: status], on_present: {key: "body:/interaction/status"}}
                    - rule: {selectors: [key: usageMetadata], on_present: {key: "body:/usageMetadata"}}
                    - rule: {selectors: [key: modelVersion], on_present: {key: "body:/modelVersion"}}
          - name: envoy.filters.http.router
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
  clusters:
  - name: tollgate
    circuit_breakers: {thresholds: [{max_retries: 10000, max_requests: 20000, max_pending_requests: 20000}]}
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: {http2_protocol_options: {}}
    load_assignment:
      cluster_name: tollgate
      endpoints: [lb_endpoints: [endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 8081}}}]]
  - name: llm
    load_assignment:
      cluster_name: llm
      endpoints: [lb_endpoints: [endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 3000}}}]]
  - name: tollgate-voids # the same nodes; the requests of an outage must not take the costs' retries
    circuit_breakers: {thresholds: [{max_retries: 10000, max_requests: 20000, max_pending_requests: 20000}]}
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: {http2_protocol_options: {}}
    load_assignment:
      cluster_name: tollgate-voids
      endpoints: [lb_endpoints: [endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 8081}}}]]
