/**
 * What went wrong with TLS, for a person: OpenSSL speaks in the words of a library.
 */
const UNKNOWN_AUTHORITY = "its certificate is of an authority that is not known here";
const PLAIN = "it does not speak TLS, and this side does";

const REASONS: Readonly<Record<string, string>> = {
  ERR_SSL_WRONG_VERSION_NUMBER: PLAIN,
  ERR_SSL_PACKET_LENGTH_TOO_LONG: PLAIN,
  ERR_SSL_UNSUPPORTED_PROTOCOL: "it speaks an older TLS than 1.3",
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNKNOWN_AUTHORITY,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNKNOWN_AUTHORITY,
  SELF_SIGNED_CERT_IN_CHAIN: UNKNOWN_AUTHORITY,
  DEPTH_ZERO_SELF_SIGNED_CERT: UNKNOWN_AUTHORITY,
  CERT_SIGNATURE_FAILURE: UNKNOWN_AUTHORITY,
  CERT_HAS_EXPIRED: "its certificate has expired",
  CERT_NOT_YET_VALID: "its certificate is not valid yet: do the clocks differ?",
  INVALID_PURPOSE: "its certificate is not for a server",
};

interface Failure {
  readonly code?: string;
  readonly message: string;
}

/** The other side is no TLS. */
export function isPlain({ code = "" }: Failure): boolean {
  return REASONS[code] === PLAIN;
}

export function explain({ code = "", message }: Failure): string {
  return REASONS[code] ?? message;
}
