import assert from "node:assert/strict";
import type { Instant } from "../../../core/base/instant.ts";
import { Random } from "../../../core/base/random.ts";
import { utf8Decode, utf8Encode } from "../../../core/base/utf8.ts";
import { type AppendResult, UNREADABLE } from "../../../core/storage/disk.ts";
import type { DiskFault } from "./disk-faults.ts";
import { type SimulatedDiskLatency, FAST_LATENCY } from "./disk-latency.ts";
import { SimulatedDisk } from "./simulated-disk.ts";

interface Waiting {
  readonly dueAt: number;
  readonly ticket: number;
}

/** A simulated disk whose operations the test completes manually. It records results and faults. */
export class ManualDisk {
  readonly disk: SimulatedDisk;
  /** Pending tickets, by due time and then in request order. */
  readonly waiting: Waiting[] = [];
  readonly answers: string[] = [];
  readonly faults: Map<DiskFault, number> = new Map();
  now: Instant = 0;

  constructor(seed: number | string = 1, latency: SimulatedDiskLatency = FAST_LATENCY) {
    const now = (): number => this.now;
    this.disk = new SimulatedDisk(new Random(seed), latency, {
      get now() {
        return now();
      },
      complete: (delayMs, ticket): void => {
        const dueAt = this.now + delayMs;
        const behind = this.waiting.findIndex((other) => other.dueAt > dueAt);
        this.waiting.splice(behind === -1 ? this.waiting.length : behind, 0, { dueAt, ticket });
      },
      onFault: (fault): void => {
        this.faults.set(fault, (this.faults.get(fault) ?? 0) + 1);
      },
    });
  }

  append(file: string, bytes: string | Uint8Array): void {
    const piece = typeof bytes === "string" ? utf8Encode(bytes) : bytes;
    this.disk.append(file, [piece], (answer) => this.#record("append", file, answer));
  }

  sync(file: string): void {
    this.disk.sync(file, (answer) => this.#record("sync", file, answer));
  }

  remove(file: string, from = 0): void {
    this.disk.remove(file, from, (answer) => this.#record("remove", file, answer));
  }

  /** Completes the next `times` tickets, or all of them by default. */
  settle(times: number = Infinity): void {
    for (let i = 0; i < times && this.waiting.length > 0; i++) {
      const { dueAt, ticket } = this.waiting.shift()!;
      this.now = dueAt;
      this.disk.complete(ticket);
    }
  }

  /** Appends the bytes to a file and makes them durable. */
  put(file: string, bytes: string | Uint8Array): void {
    this.append(file, bytes);
    this.sync(file);
    this.settle();
    this.answers.length = 0;
  }

  bytes(file: string): Uint8Array {
    const bytes = this.disk.read(file, 0, Infinity);
    assert.ok(bytes !== UNREADABLE, `${file} cannot be read`);
    return bytes;
  }

  text(file: string): string {
    return utf8Decode(this.bytes(file)) ?? "(not text)";
  }

  names(): readonly string[] {
    return this.disk.list().map(({ name }) => name);
  }

  count(fault: DiskFault): number {
    return this.faults.get(fault) ?? 0;
  }

  #record(action: string, file: string, answer: AppendResult): void {
    this.answers.push(`${action} ${file}: ${typeof answer === "string" ? answer : answer.problem}`);
  }
}

/** Returns `length` nonzero bytes that vary by position. */
export function pattern(length: number, salt = 0): Uint8Array {
  return Uint8Array.from({ length }, (_, index) => 1 + ((index * 7 + salt * 31) % 255));
}
