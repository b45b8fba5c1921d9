"""Builds the configuration of the client proxy: HAProxy 2.6 or newer, in TCP mode.

TLS passes through, except for password logins. The proxy holds no key that identifies an etcd user. It discovers
members through DNS SRV records, so a membership change needs no reload. It checks etcd's /readyz (a linearizable read),
so a member without a quorum gets no connections.

There is no inactivity timeout. A watch can be silent for any time, and several client libraries do not resume one that
was closed. The kernel detects dead peers instead.
"""

from etcd_operator.controllers.cluster.resources.auth_check import auth_check_rules
from etcd_operator.controllers.cluster.resources.login_filter import LOGIN_FILTER, LOGIN_SCRIPT_FILE
from etcd_operator.core.kube.names import CLIENT_PORT, HTTP_PORT, MAX_MEMBERS, METRICS_PORT, Names

#: Serves /haproxy_stats, /metrics, /livez and /readyz.
STATS_PORT = 9000
STATS_PATH = "/haproxy_stats"
#: The environment variables with the credentials of the statistics page.
STATS_USER, STATS_PASSWORD = "STATS_USER", "STATS_PASSWORD"
#: The environment variables with the pod's primary address, and with all its addresses separated by commas.
POD_IP, POD_IPS = "POD_IP", "POD_IPS"
#: The name of the member port for each HAProxy backend.
BACKENDS = {"members": "client", "members-http": "http", "login": "client", "login-http": "http"}
#: How long a stopping proxy waits for connections to close. It must be below the pod's grace period.
HARD_STOP_SECONDS = 20
#: A connection uses two descriptors. HAProxy derives its connection limit from this value and the container's limit,
#: and allocates memory for all descriptors at startup.
MAX_FILE_DESCRIPTORS = 20000

#: The container port for password logins, and the environment variable that opens it. Its value is the transport.
LOGIN_PORT, LOGIN_TRANSPORT = 2383, "LOGIN_TRANSPORT"
#: The folder with the certificate for password logins, and the name of the file for each key of its Secret. HAProxy
#: finds a private key by appending `.key` to the name of the certificate.
LOGIN_FOLDER = "/etc/etcd-login"
PUBLIC_KEY_FILE = "token.pub"
LOGIN_FILES = {"ca.crt": "ca.crt", "tls.crt": "tls.crt", "tls.key": "tls.crt.key", PUBLIC_KEY_FILE: PUBLIC_KEY_FILE}
#: A request to the endpoint for password logins is accepted only this long after a member has demanded a login.
AUTH_CONFIRMATION_SECONDS = 5
#: Anonymous callers must leave connections for the clients that have certificates. A local hop doubles their cost.
MAX_LOGIN_CONNECTIONS = MAX_FILE_DESCRIPTORS // 8

#: How long members keep their addresses during a DNS outage. TLS detects an address that was reassigned.
DNS_HOLD_PERIOD = "1h"

#: How long a peer may leave keepalive probes unanswered, and a client may leave data unacknowledged. Probes are sent
#: only on an idle connection, so data needs its own limit (`tcp-ut`). Linux would otherwise retransmit for 15 minutes.
DEAD_PEER_SECONDS = 120
#: The time before the first keepalive probe, and between probes. It is below the idle timeouts of common load balancers
#: and NAT gateways. Linux would otherwise send the first probe after two hours.
KEEPALIVE_SECONDS = 30
_KEEPALIVE_PROBES = DEAD_PEER_SECONDS // KEEPALIVE_SECONDS - 1
#: How long a connection may be silent after one side has closed it. A live peer answers keepalive probes forever.
HALF_CLOSED_SECONDS = 30

#: Check intervals for a member that is up, changing state, or down. Every check by every proxy costs the member a
#: linearizable read, which matters most when etcd is overloaded.
_CHECKS = "inter 1s fastinter 500ms downinter 500ms"
#: The HTTP port is checked less often. It serves few requests, which can be retried, and no watches.
_HTTP_CHECKS = "inter 5s fastinter 1s downinter 1s"
_READINESS_CHECK = f"""\
  option httpchk
  http-check connect port {METRICS_PORT} linger
  http-check send meth GET uri /readyz
  http-check expect status 200
"""


def _bind(port: int, *extra_options: str) -> str:
    """Listen on the pod's addresses, and on the loopback address for `kubectl port-forward`.

    HAProxy exits if it binds the IPv6 wildcard on a kernel without IPv6. Only a dual-stack pod therefore uses it. The
    inner quotes protect the comma in the list of addresses.
    """
    options = " ".join((f"tcp-ut {DEAD_PEER_SECONDS}s", *extra_options))
    return f"""\
.if streq("'${{{POD_IPS}}}'","${{{POD_IP}}}")
  bind "${{{POD_IP}}}:{port}" {options}
  bind 127.0.0.1:{port} {options}
.else
  bind :::{port} v4v6 {options}
.endif"""


#: The frontend for the proxy's liveness, readiness, metrics and statistics.
_STATS = f"""\
frontend stats
  mode http
{_bind(STATS_PORT)}
  timeout client 30s
  timeout http-request 10s
  http-request return status 200 content-type text/plain string "ok" if {{ path /livez }}
  http-request return status 503 content-type text/plain string "no member is ready" if {{ path /readyz }} \
{{ nbsrv(members) lt 1 }}
.if defined({LOGIN_TRANSPORT})
  # One success is enough. A later failure must not affect the clients that have certificates.
  http-request return status 503 content-type text/plain string "authentication is not confirmed" \
if {{ path /readyz }} !{{ var(proc.auth_confirmed_until) -m found }}
.endif
  http-request return status 200 content-type text/plain string "ok" if {{ path /readyz }}
  http-request use-service prometheus-exporter if {{ path /metrics }}
  stats enable
  stats uri {STATS_PATH}
  stats refresh 5s
  stats show-legends
  stats auth "${{{STATS_USER}}}:${{{STATS_PASSWORD}}}"
  # The only allowed admin actions drain a member until its next health check, and close its connections. Requests
  # with an Origin header are excluded to prevent cross-site request forgery.
  http-request wait-for-body time 1s if METH_POST
  stats admin if METH_POST !{{ req.hdr(origin) -m found }} \
{{ req.body -m reg ^s=member[0-9]+&action=(hnolb|shutdown)&b=(members|login)(-http)?$ }}
"""


def haproxy_config(names: Names) -> str:
    """Build haproxy.cfg, which is the same for every proxy of the cluster."""
    return f"""\
global
  fd-hard-limit {MAX_FILE_DESCRIPTORS}
  # The default is one thread per node CPU. A single thread is sufficient and uses less CPU per request.
  nbthread 1
  hard-stop-after {HARD_STOP_SECONDS}s
.if defined({LOGIN_TRANSPORT})
  default-path config
  lua-load {LOGIN_SCRIPT_FILE}
  # Some libraries open a stream for each watch. The default is 100.
  tune.h2.max-concurrent-streams 10000
.endif

defaults
  mode tcp
  option clitcpka
  clitcpka-idle {KEEPALIVE_SECONDS}s
  clitcpka-intvl {KEEPALIVE_SECONDS}s
  clitcpka-cnt {_KEEPALIVE_PROBES}
  option srvtcpka
  srvtcpka-idle {KEEPALIVE_SECONDS}s
  srvtcpka-intvl {KEEPALIVE_SECONDS}s
  srvtcpka-cnt {_KEEPALIVE_PROBES}
  # Retry on another member if one fails between health checks.
  option redispatch 1
  retries 3
  timeout connect 4s
  # Idle connections stay open. HAProxy's warning about missing timeouts at startup is therefore expected.
  timeout client-fin {HALF_CLOSED_SECONDS}s
  timeout server-fin {HALF_CLOSED_SECONDS}s
  timeout check 2s

resolvers kubernetes
  parse-resolv-conf
  accepted_payload_size 8192
  timeout resolve 1s
  timeout retry 500ms
  hold valid 1s
  hold obsolete 2s
  # Keep member addresses during a DNS outage. Health checks still detect failed members.
  hold timeout {DNS_HOLD_PERIOD}
  hold refused {DNS_HOLD_PERIOD}
  hold other {DNS_HOLD_PERIOD}

frontend grpc
{_bind(CLIENT_PORT)}
  default_backend members

frontend http
{_bind(HTTP_PORT)}
  default_backend members-http

{_backend(names, "members", _CHECKS)}
{_backend(names, "members-http", _HTTP_CHECKS)}
{_password_login(names)}
{_STATS}"""


def _password_login(names: Names) -> str:
    """Build the endpoint for password logins. Only the pod's environment enables it, together with its certificate.

    The proxy opens mutual TLS to a member with a certificate that identifies nobody, so etcd demands a token. Without
    authentication, etcd would grant everything instead. Each health check therefore requires that the member demands a
    login. That check alone is not enough, because HAProxy uses a new server until its first check fails.
    """
    certificate = f"crt {LOGIN_FOLDER}/tls.crt"
    verification = f"verify required ca-file {LOGIN_FOLDER}/ca.crt verifyhost {names.client_host()}"
    to_member = f"{_CHECKS} ssl {certificate} {verification}"
    options = f"""\
  mode http
  option abortonclose
  option tcp-check
  tcp-check connect port {METRICS_PORT} linger
  tcp-check send "GET /readyz HTTP/1.0\\r\\n\\r\\n"
  tcp-check expect rstring "^HTTP/1.0 200"
{auth_check_rules(CLIENT_PORT)}\
  tcp-check set-var(proc.auth_confirmed_until) date({AUTH_CONFIRMATION_SECONDS})
"""
    return f"""\
.if defined({LOGIN_TRANSPORT})
listen password-login
  maxconn {MAX_LOGIN_CONNECTIONS}
.if streq("${{{LOGIN_TRANSPORT}}}",PlainText)
{_bind(LOGIN_PORT)}
.else
{_bind(LOGIN_PORT, "ssl", certificate, "alpn http/1.1,h2")}
.endif
  filter lua.resets
  server local abns@login-filter:{LOGIN_PORT} send-proxy-v2

frontend login-filter
  mode http
  bind abns@login-filter:{LOGIN_PORT} accept-proxy
  http-request return status 503 unless {{ date,sub(proc.auth_confirmed_until) le 0 }} {{ nbsrv(login) gt 0 }}
{LOGIN_FILTER}\
  use_backend login if is_grpc {{ path_end /Range /Watch /LeaseKeepAlive /Authenticate }}
  use_backend login-writes if is_grpc
  default_backend login-http

# If a reused connection fails, HAProxy answers REFUSED_STREAM, and gRPC repeats a write that etcd may have applied.
# A local connection for each write turns that answer into an error, without the cost of a TLS handshake.
listen login-writes
  mode http
  option abortonclose
  bind abns@login-writes:{LOGIN_PORT} proto h2
  use_backend login
  server local abns@login-writes:{LOGIN_PORT} proto h2 max-reuse 0

{_backend(names, "login", f"{to_member} alpn h2", options)}
{_backend(names, "login-http", to_member, options)}
.endif
"""


def _backend(names: Names, name: str, server_options: str, checks: str = _READINESS_CHECK) -> str:
    """Build the backend for one member port, with a server slot for every possible member.

    `tcp-ut` has no effect on a server whose address comes from DNS (observed with HAProxy 3.0). The health check closes
    the connections of a dead member, also if they have unacknowledged data.
    """
    return f"""\
backend {name}
  balance roundrobin
{checks}  default-server check port {METRICS_PORT} {server_options} fall 2 rise 1 \
on-marked-down shutdown-sessions resolvers kubernetes init-addr none resolve-opts allow-dup-ip
  server-template member {MAX_MEMBERS} _{BACKENDS[name]}._tcp.{names.members_domain}
"""
