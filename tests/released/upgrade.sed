# The changelog's upgrade steps for the configurations of the recorded data, as a user takes them.

# 0.2.0: renamed keys.
s/drain_notice:/shutdown_delay:/
s/{decide:/{grpc:/
s/ require:/ auth:/

# 0.2.0: the upstreams read no suffixes, so `/plan.json` is not `/plan`.
s/^authorization: {api_keys/authorization: {path_suffixes: false, api_keys/
