/**
 * Doors for those who speak other protocols, and the certificates of the one for nodes and native
 * clients. Flags of `gramme start` alone.
 */
import { CLIENT_AUTH_MODES } from "../../../net/tls/tls-security.ts";
import { oneOf, text, YES } from "./kind.ts";
import type { Setting } from "./setting.ts";
import { WHILE } from "./process-rows.ts";

const HOST_PORT = text("host:port, like 127.0.0.1:7480");
const PEM_FILE = text("a path like /etc/gramme/n0.crt");
const TOKEN_FILE = text("a path like /etc/gramme/tokens");

export const GATEWAY_SETTINGS: readonly Setting[] = [
  {
    name: "allowInsecure",
    about: "without TLS, let nodes and native clients of other machines in, all of them",
    kind: YES,
    flag: "--allow-insecure",
    variable: "GRAMME_ALLOW_INSECURE",
    usual: false,
  },
  {
    name: "http.listen",
    about: "where to answer HTTP",
    kind: HOST_PORT,
    flag: "--http <host:port>",
    variable: "GRAMME_HTTP",
  },
  {
    name: "http.allowAnonymous",
    about: "where nobody is asked for a token, answer other machines over HTTP too",
    kind: YES,
    flag: "--http-allow-anonymous",
    variable: "GRAMME_HTTP_ALLOW_ANONYMOUS",
    usual: false,
  },
  {
    name: "http.shutdownDelayMs",
    about: "when told to stop, first say so at /readyz for so long",
    kind: WHILE,
    flag: "--shutdown-delay <time>",
    variable: "GRAMME_SHUTDOWN_DELAY",
    usual: 0,
  },
  {
    name: "grpc.listen",
    about: "where to answer gRPC",
    kind: HOST_PORT,
    flag: "--grpc <host:port>",
    variable: "GRAMME_GRPC",
  },
  {
    name: "grpc.allowAnonymous",
    about: "where nobody is asked for a token, answer other machines over gRPC too",
    kind: YES,
    flag: "--grpc-allow-anonymous",
    variable: "GRAMME_GRPC_ALLOW_ANONYMOUS",
    usual: false,
  },
  {
    name: "redis.listen",
    about: "where to serve Redis clients",
    kind: text("host:port, like 127.0.0.1:6379"),
    flag: "--redis <host:port>",
    variable: "GRAMME_REDIS",
  },
  {
    name: "redis.cluster",
    about: "where to serve Redis clients that know slots",
    kind: HOST_PORT,
    flag: "--redis-cluster <host:port>",
    variable: "GRAMME_REDIS_CLUSTER",
  },
  {
    name: "redis.allowAnonymous",
    about: "serve Redis clients of other machines too, without a password",
    kind: YES,
    flag: "--redis-allow-anonymous",
    variable: "GRAMME_REDIS_ALLOW_ANONYMOUS",
    usual: false,
  },
  {
    name: "tokens",
    about: "who may do what over HTTP, gRPC and Redis, as gramme tokens wrote it",
    kind: TOKEN_FILE,
    flag: "--tokens <file>",
    variable: "GRAMME_TOKENS",
    usually: "nobody is asked there",
  },
  {
    name: "tls.ca",
    about: "authorities to believe, and with that TLS",
    kind: PEM_FILE,
    flag: "--tls-ca <file>",
    variable: "GRAMME_TLS_CA",
    usually: "plain TCP",
  },
  {
    name: "tls.cert",
    about: "the node's own certificate",
    kind: PEM_FILE,
    flag: "--tls-cert <file>",
    variable: "GRAMME_TLS_CERT",
  },
  {
    name: "tls.key",
    about: "the key of it",
    kind: PEM_FILE,
    flag: "--tls-key <file>",
    variable: "GRAMME_TLS_KEY",
  },
  {
    name: "tls.clients",
    about: "with TLS, clients that are let in",
    kind: oneOf(CLIENT_AUTH_MODES),
    flag: "--tls-clients <which>",
    variable: "GRAMME_TLS_CLIENTS",
    usual: "certified",
  },
  {
    name: "tls.optional",
    about: "while a cluster goes over to TLS: plain TCP goes on",
    kind: YES,
    flag: "--tls-optional",
    variable: "GRAMME_TLS_OPTIONAL",
    usual: false,
  },
];
