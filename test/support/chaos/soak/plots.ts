/** Draws the samples of a soak run as SVG line charts. The times of faults are shaded. */
import type { NodeSample, Sample } from "./samples.ts";

interface Plot {
  readonly title: string;
  readonly isLogarithmic?: boolean;
  /** A line has a gap where its function returns no number. */
  readonly lines: Readonly<Record<string, (sample: Sample) => number | null | undefined>>;
}

const [LEFT, TOP, WIDTH, HEIGHT] = [56, 56, 800, 220];
const COLORS = ["#1f2328", "#2f6fdd", "#d9730d", "#1a7f37", "#c2255c", "#8250df"];
const MINUTE_MS = 60_000;

/** Returns the content of each file by its name. */
export function plotsOf(samples: readonly Sample[]): ReadonlyMap<string, string> {
  const perNode = (field: keyof NodeSample): Plot["lines"] => {
    const hosts = [...(samples[0]?.nodes.keys() ?? [])];
    return Object.fromEntries(
      hosts.map((host) => [`n${host}`, ({ nodes }: Sample) => nodes[host]?.[field]]),
    );
  };
  const plots: Record<string, Plot> = {
    memory: { title: "Resident memory (MiB)", lines: perNode("memoryMiB") },
    disk: { title: "Used disk space (MiB)", lines: perNode("diskMiB") },
    descriptors: { title: "Open file descriptors", lines: perNode("descriptors") },
    latency: {
      title: "Latency of acknowledged operations (ms)",
      isLogarithmic: true,
      lines: {
        p50: ({ count, p50Ms }) => (count === 0 ? null : p50Ms),
        p99: ({ count, p99Ms }) => (count === 0 ? null : p99Ms),
      },
    },
    throughput: {
      title: "Acknowledged operations per second",
      lines: { all: ({ count, forMs }) => (count * 1_000) / forMs },
    },
  };
  return new Map(Object.entries(plots).map(([name, plot]) => [`${name}.svg`, draw(plot, samples)]));
}

function draw({ title, lines, isLogarithmic }: Plot, samples: readonly Sample[]): string {
  const values = Object.values(lines).map((line) => samples.map(line));
  const highest = values.flat().reduce<number>((max, value) => Math.max(max, value ?? 0), 1);
  const ticks = isLogarithmic ? powersOfTen(highest) : evenTicks(highest);
  const scale = isLogarithmic ? (value: number) => Math.log10(Math.max(value, ticks[0]!)) : Number;
  const [low, high] = [scale(ticks[0]!), scale(ticks.at(-1)!)];
  const endMs = samples.at(-1)?.atMs ?? MINUTE_MS;
  const x = (atMs: number): number => round(LEFT + (WIDTH * atMs) / endMs);
  const y = (value: number): number => round(TOP + (HEIGHT * (high - scale(value))) / (high - low));
  const shades = samples.flatMap(({ isCalm, atMs, forMs }) => {
    return isCalm ? [] : [`M${x(atMs - forMs)} ${TOP}H${x(atMs)}v${HEIGHT}H${x(atMs - forMs)}z`];
  });
  const grid = ticks.map((tick) => {
    const label = `<text x="${LEFT - 8}" y="${y(tick) + 4}" text-anchor="end">${tick}</text>`;
    return `<path d="M${LEFT} ${y(tick)}h${WIDTH}" stroke="#d0d7de"/>${label}`;
  });
  const minutes = evenTicks(endMs / MINUTE_MS).filter((tick) => tick * MINUTE_MS <= endMs);
  const times = minutes.map((tick) => {
    const position = `x="${x(tick * MINUTE_MS)}" y="${TOP + HEIGHT + 20}"`;
    return `<text ${position} text-anchor="middle">${tick} min</text>`;
  });
  const curves = Object.keys(lines).map((name, index) => {
    const steps = values[index]!.map((value, at, all) => {
      if (typeof value !== "number") return "";
      return `${typeof all[at - 1] === "number" ? "L" : "M"}${x(samples[at]!.atMs)} ${y(value)}`;
    });
    const color = COLORS[index]!;
    const legend = `<text x="${LEFT + 44 * index}" y="44" fill="${color}">${name}</text>`;
    return `<path d="${steps.join("")}" fill="none" stroke="${color}"/>${legend}`;
  });
  const [width, height] = [LEFT + WIDTH + 32, TOP + HEIGHT + 32];
  const size = `width="${width}" height="${height}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size} viewBox="0 0 ${width} ${height}" role="img">`,
    `<title>${title}</title><rect ${size} fill="#fff"/>`,
    `<g font-family="sans-serif" font-size="13" fill="#1f2328">`,
    `<text x="${LEFT}" y="22" font-weight="bold">${title}</text>`,
    `<text x="${LEFT + WIDTH}" y="44" text-anchor="end">Shaded: a fault and its recovery</text>`,
    `<path d="${shades.join("")}" fill="#f0f2f4"/>`,
    ...grid,
    ...times,
    // The first line is drawn last, so that no other line covers it.
    ...curves.toReversed(),
    "</g>\n</svg>\n",
  ].join("\n");
}

/** Returns at most seven round numbers, from 0 to at least `highest`. */
function evenTicks(highest: number): readonly number[] {
  const unit = 10 ** Math.floor(Math.log10(highest / 6));
  const step = [1, 2, 5, 10].find((factor) => factor * unit * 6 >= highest)! * unit;
  return Array.from({ length: Math.ceil(highest / step) + 1 }, (_, index) => round(index * step));
}

function powersOfTen(highest: number): readonly number[] {
  const length = Math.ceil(Math.log10(highest)) + 2;
  return Array.from({ length }, (_, index) => 10 ** index / 10);
}

function round(value: number): number {
  return Math.round(value * 100) / 100;
}
