"""Builds the HAProxy rules that decide which requests to the endpoint for password logins reach a member.

etcd refuses a write without a token only when it applies it, after the Raft log has stored it. It also reads a whole
request into memory before it checks a token, and limits no logins. docs/design.md explains the limit of logins.
"""

import json
from http import HTTPStatus

#: The environment variable with the path of the public key of the members' tokens. Without it, only etcd checks them.
TOKEN_PUBLIC_KEY = "TOKEN_PUBLIC_KEY"
#: The period of the next three limits, each of which applies to one source address at one proxy.
LOGIN_PERIOD_SECONDS = 10
#: Logins with credentials that have not succeeded from that address: with the same credentials, and with any.
MAX_REPEATED_LOGINS, MAX_UNKNOWN_LOGINS = 10, 30
#: Beyond this many guesses, a new connection cannot use known credentials either, because their success reveals them.
MAX_GUESSES = 1000
#: Unfinished requests without a token from one source address. Each occupies a buffer of the proxy.
MAX_ANONYMOUS_REQUESTS = 1000

#: A gRPC status code, and the HTTP status that the JSON gateway returns for it.
_INVALID_ARGUMENT = (3, HTTPStatus.BAD_REQUEST)
_UNAVAILABLE = (14, HTTPStatus.SERVICE_UNAVAILABLE)
_UNAUTHENTICATED = (16, HTTPStatus.UNAUTHORIZED)


def _refuse(condition: str, status: tuple[int, HTTPStatus], message: str) -> str:
    """Return the rules that answer in the request's protocol. Clients recognize etcd's messages, and log in again."""
    code, http_status = status
    body = json.dumps({"error": message, "code": code, "message": message})
    return f"""\
  http-request return status 200 hdr grpc-status {code} hdr grpc-message "{message}" if is_grpc {condition}
  http-request return status {http_status} content-type application/json string '{body}' if {condition}"""


#: Paths are matched literally, so that no other spelling of a login avoids its limit. A WebSocket, which starts with
#: GET, would drop the header Authorization. The JSON gateway ignores the header `token`.
_TOKEN_RULES = rf"""  acl is_grpc path_reg ^/[a-z0-9.]+\.[A-Z][A-Za-z]+/[A-Za-z]+$
  acl is_json path_reg ^/v3(beta)?(/[a-z-]+)+$
  acl is_login path /etcdserverpb.Auth/Authenticate /v3/auth/authenticate /v3beta/auth/authenticate
  acl is_probe path /version /health /livez /readyz /grpc.health.v1.Health/Check /grpc.health.v1.Health/Watch
  http-request return status 404 unless METH_POST is_grpc || METH_POST is_json || METH_GET is_probe
  http-request set-var(txn.grpc) bool(true) if is_grpc
  http-after-response set-header content-type application/grpc if {{ var(txn.grpc) -m found }} {{ status 200 }}
  http-request set-var(txn.token) req.fhdr(authorization,1),regsub(^Bearer\s,)
  http-request set-var(txn.token) req.fhdr(token,1),regsub(^Bearer\s,) if is_grpc
  acl has_token var(txn.token) -m len gt 0
.if defined({TOKEN_PUBLIC_KEY})
  http-request set-var(txn.signed) bool(true) if {{ var(txn.token),jwt_verify(ES256,"${{{TOKEN_PUBLIC_KEY}}}") 1 }}
.else
  http-request set-var(txn.signed) bool(true) if has_token
.endif
  acl is_signed var(txn.signed) -m found
  http-request track-sc0 src if is_login || is_probe || !is_signed
  http-request return status 429 if {{ sc0_conn_cur gt {MAX_ANONYMOUS_REQUESTS} }}
{_refuse("!is_login !is_probe !has_token", _INVALID_ARGUMENT, "etcdserver: user name is empty")}
{_refuse("!is_login !is_probe !is_signed", _UNAUTHENTICATED, "etcdserver: invalid auth token")}
  http-request wait-for-body time 5s if is_login || is_probe
{_refuse("{ sc0_tracked } !{ internal.htx.has_eom }", _INVALID_ARGUMENT, "etcdserver: request is too large")}
"""

_TOO_MANY = "too many failed logins, try again later"
#: The table has an entry for each source address (sc0), and for each of its admitted credentials (sc1). gpc0 counts the
#: admitted logins, gpc1 the guesses, and gpt0 marks known credentials. An outdated password is not a guess.
_LOGIN_RULES = f"""\
  stick-table type string len 96 size 20k expire 1h \
store conn_cur,gpt0,gpc0_rate({LOGIN_PERIOD_SECONDS}s),gpc1_rate({LOGIN_PERIOD_SECONDS}s)
  http-request set-var-fmt(txn.login) %[src]/%[req.body,sha2,base64] if is_login
  acl is_known var(txn.login),table_gpt0 eq 1
  http-request unset-var(sess.logged_in) if is_login !is_known
{_refuse(f"is_login !is_known {{ var(txn.login),table_gpc0_rate ge {MAX_REPEATED_LOGINS} }}", _UNAVAILABLE, _TOO_MANY)}
  http-request sc-inc-gpc1(0) if is_login !is_known
{_refuse(f"is_login !{{ var(sess.logged_in) -m found }} {{ sc0_gpc1_rate gt {MAX_GUESSES} }}", _UNAVAILABLE, _TOO_MANY)}
{_refuse(f"is_login !is_known {{ sc0_gpc0_rate ge {MAX_UNKNOWN_LOGINS} }}", _UNAVAILABLE, _TOO_MANY)}
  http-request track-sc1 var(txn.login) if is_login
  http-request sc-inc-gpc0(0) if is_login !is_known
  http-request sc-inc-gpc0(1) if is_login !is_known
  # A gRPC error has the status 200 too, but no body. An unavailable member says nothing about the credentials.
  http-response wait-for-body time 5s at-least 1 if {{ sc1_tracked }}
  acl has_succeeded res.body_len gt 0
  http-response sc-set-gpt0(1) 0 unless {{ status 503 }} || {{ res.hdr(grpc-status) 14 }}
  http-response sc-set-gpt0(1) 1 if {{ status 200 }} has_succeeded
  http-response set-var(sess.logged_in) bool(true) if {{ sc1_tracked }} {{ status 200 }} has_succeeded
"""

#: The rules of the frontend. They define the ACL `is_grpc`.
LOGIN_FILTER = _TOKEN_RULES + _LOGIN_RULES

#: When a member fails, HAProxy resets its HTTP/2 streams with CANCEL, which ends a watch of etcd's Go client for good.
#: This filter of the responses replaces that code with INTERNAL_ERROR (RFC 9113, section 6.4), after which it resumes.
RESET_SCRIPT_FILE = "resets.lua"
RESET_SCRIPT = """\
local HEADER_BYTES, RESET_BYTES, RST_STREAM, INTERNAL_ERROR, CANCEL = 9, 13, 3, 2, 8
local Resets = {id = "resets", flags = 0}
Resets.__index = Resets

function Resets:new() return setmetatable({next_frame = 0}, Resets) end

function Resets:start_analyze(_, channel)
  if channel:is_resp() then filter.register_data_filter(self, channel) end
end

-- Returns the number of bytes to forward. An incomplete frame header waits for more data.
function Resets:tcp_payload(_, channel)
  local length, offset = channel:input(), self.next_frame
  while offset + HEADER_BYTES <= length do
    local start = channel:data(offset, math.min(RESET_BYTES, length - offset))
    if start:sub(1, 4) == "HTTP" then offset = math.maxinteger break end -- HTTP/1 has no frames.
    local size, kind = string.unpack(">I3B", start)
    if kind == RST_STREAM and #start < RESET_BYTES then break end
    if kind == RST_STREAM and start:byte(RESET_BYTES) == CANCEL then
      channel:set(string.char(INTERNAL_ERROR), offset + RESET_BYTES - 1, 1)
    end
    offset = offset + HEADER_BYTES + size
  end
  self.next_frame = math.max(offset - length, 0)
  return math.min(offset, length)
end

core.register_filter("resets", Resets, function(class) return class end)
"""
