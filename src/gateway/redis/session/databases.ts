/**
 * Maps the numbered Redis databases to buckets.
 *
 *     the standalone listener      database N is the unsharded bucket `dbN`
 *     the cluster listener         database 0 is the sharded bucket `default`
 *     `redis.databases`            replaces single entries, on both listeners
 *     a token bound to a bucket    that bucket is database 0, and there is no other
 */
import { BUCKET_DEFAULT } from "../../../client/api/buckets.ts";
import { databaseBucket, DATABASES } from "../../../core/model/ring/catalogue.ts";
import { checkKey } from "../../../core/model/ring/key.ts";
import { SettingsError } from "../../../server/config/settings-error.ts";
import { parseBetween } from "../resp/arguments.ts";
import { RedisError } from "../resp/redis-error.ts";

export const NO_SUCH_DATABASE = "ERR DB index is out of range";

/** Returns the bucket of each database. `mappings` has entries such as `0=cache`. */
export function resolveDatabases(mappings: readonly string[], isCluster: boolean): string[] {
  const fail = (problem: string): never => {
    const hint = `map databases from 0 to ${DATABASES - 1} to distinct buckets, as in 0=cache`;
    throw new SettingsError("redis.databases", mappings.join(), problem, hint);
  };
  const buckets = Array.from({ length: DATABASES }, (_, database) => databaseBucket(database));
  const mapped = new Set<number>();
  for (const mapping of mappings) {
    const [, digits, bucket = ""] = /^(\d+)=(.*)$/.exec(mapping) ?? [];
    const database = Number(digits);
    if (!(database < DATABASES) || checkKey(bucket, "any") !== undefined) {
      fail("has an invalid entry");
    }
    if (mapped.has(database)) fail(`maps database ${database} twice`);
    mapped.add(database);
    buckets[database] = bucket;
  }
  if (new Set(buckets).size < DATABASES) fail("gives two databases the same bucket");
  return isCluster ? [mapped.has(0) ? buckets[0]! : BUCKET_DEFAULT] : buckets;
}

export function parseDatabase(arg: Uint8Array | undefined): number {
  const database = parseBetween(arg, -(2n ** 31n), 2n ** 31n - 1n);
  if (database < 0 || database >= DATABASES) throw new RedisError(NO_SUCH_DATABASE);
  return database;
}
