/**
 * What the process costs the machine, and how late its event loop is: a node that comes late to
 * everything is slow for all, whatever else it measures.
 */
import type { Registry } from "./registry.ts";

/** Seldom enough to cost nothing, often enough that a pause of a quarter of a second is met. */
const LOOK_EVERY_MS = 100;

export class ProcessMetrics {
  readonly #read: () => void;
  readonly #timer: NodeJS.Timeout;

  constructor(registry: Registry) {
    const delay = registry.histogram(
      "gramme_event_loop_delay_seconds",
      "How late the event loop came to a timer, ten times a second",
    );
    const cpu = registry.total("gramme_process_cpu_seconds_total", "Processor time of the process");
    const resident = registry.gauge("gramme_process_resident_bytes", "Memory of the process");
    const heap = registry.gauge("gramme_process_heap_bytes", "Memory of its JavaScript objects");
    this.#read = () => {
      const { user, system } = process.cpuUsage();
      const { rss, heapUsed } = process.memoryUsage();
      cpu.set((user + system) / 1e6);
      resident.set(rss);
      heap.set(heapUsed);
    };
    let dueAt = performance.now() + LOOK_EVERY_MS;
    this.#timer = setInterval(() => {
      const now = performance.now();
      delay.observe(Math.max(0, now - dueAt));
      dueAt = now + LOOK_EVERY_MS;
    }, LOOK_EVERY_MS).unref();
  }

  read(): void {
    this.#read();
  }

  stop(): void {
    clearInterval(this.#timer);
  }
}
