/**
 * The version of a whole key, which changes with every write except a renewal.
 *
 * A renewal adds members that exist already. It must create dots, because they let the add win over
 * a concurrent removal. One of those dots therefore carries the previous version, together with 32
 * bits of the new digest. The carried version is valid until the digest changes.
 */
import { ByteReader } from "../../base/bytes.ts";
import { contextOf } from "../causality/context.ts";
import { TIME_ZERO } from "../causality/hybrid-time.ts";
import { digestOf, encodeRecord, type RecordDigest } from "../causality/record-codec.ts";
import { CausalRecord, MARKER } from "../causality/record.ts";
import { distinctPayload, originOf, registerPayload } from "../causality/register.ts";

/** `record` is the header of the key, or the answer to a query of the whole key. */
export function keyVersionOf(record: CausalRecord): RecordDigest {
  const digest = keyDigestOf(record);
  for (const dot of record.dots) {
    const origin = dot.path === "" ? undefined : originOf(dot);
    if (origin === undefined) continue;
    const reader = new ByteReader(origin);
    const carried = { high: reader.i32(), low: reader.i32() };
    if (reader.i32() === (digest.low | 0)) return carried;
  }
  return { high: digest.high | 0, low: digest.low | 0 };
}

/** Changes the delta of a renewal so that the header keeps its version. */
export function keepingVersion(header: CausalRecord, delta: CausalRecord): CausalRecord {
  const [dot, ...others] = delta.dots;
  if (dot === undefined) return delta;
  const origin = { ...keyVersionOf(header), n: keyDigestOf(header.join(delta)).low >>> 0 };
  const plain = dot.kind === MARKER ? registerPayload(TIME_ZERO, dot.payload) : dot.payload;
  const dots = [{ ...dot, payload: distinctPayload(plain, origin) }, ...others];
  return new CausalRecord(delta.context, dots, delta.resets);
}

/** Every write to a key with chunks renews its marker, so the markers stand for all its rows. */
function keyDigestOf(record: CausalRecord): RecordDigest {
  const markers = record.dots.filter(({ kind }) => kind === MARKER);
  const basis = markers.length === 0 ? record : new CausalRecord(contextOf(markers), markers);
  return digestOf(encodeRecord(basis));
}
