/** Draws latencies over time as SVG, on a logarithmic scale, with a mark for each phase. */
import { WIDTH, writeImage } from "./report.ts";

export interface TimeStep {
  readonly phase: string;
  readonly ms: number;
  /** One latency in milliseconds for each line. It is 0 if no request has ended. */
  readonly values: readonly number[];
}

const [LEFT, RIGHT, TOP, BOTTOM] = [80, WIDTH - 24, 76, 296];
const COLORS = ["#2f6fdd", "#c2570c"];

export function drawLineChart(
  file: string,
  title: string,
  names: readonly string[],
  steps: readonly TimeStep[],
): void {
  const starts = [0];
  for (const { ms } of steps) starts.push(starts.at(-1)! + ms);
  const powers = steps.flatMap(({ values }) => values.filter((ms) => ms > 0).map(Math.log10));
  const [low, high] = [Math.floor(Math.min(...powers)), Math.floor(Math.max(...powers)) + 1];
  const xOf = (at: number): number =>
    LEFT + Math.round(((RIGHT - LEFT) * starts[at]!) / starts.at(-1)!);
  const yOf = (power: number): number =>
    BOTTOM - Math.round(((BOTTOM - TOP) * (power - low)) / (high - low));
  const shapes = [`<text x="16" y="28" font-weight="bold">${title}</text>`];
  for (let power = low; power <= high; power++) {
    shapes.push(
      `<path d="M${LEFT} ${yOf(power)}H${RIGHT}" stroke="#d8dee4"/>`,
      `<text x="${LEFT - 8}" y="${yOf(power) + 4}" text-anchor="end">${10 ** power} ms</text>`,
    );
  }
  const firsts = [...steps.keys()].filter((at) => steps[at]!.phase !== steps[at - 1]?.phase);
  for (const [index, at] of firsts.entries()) {
    // The labels alternate between two rows, because a phase can be short.
    const y = TOP - 8 - 16 * (index % 2);
    const seconds = Math.round(starts[at]! / 1_000);
    shapes.push(
      `<path d="M${xOf(at)} ${y - 10}V${BOTTOM}" stroke="#a3abb5"/>`,
      `<text x="${xOf(at) + 4}" y="${y}">${steps[at]!.phase}</text>`,
      `<text x="${xOf(at)}" y="${BOTTOM + 18}" text-anchor="middle">${seconds} s</text>`,
    );
  }
  for (const [line, name] of names.entries()) {
    const points = steps.flatMap(({ values }, at) => {
      if (values[line] === 0) return [];
      return [at, at + 1].map((edge) => `${xOf(edge)},${yOf(Math.log10(values[line]!))}`);
    });
    shapes.push(
      `<polyline points="${points.join(" ")}" fill="none" stroke="${COLORS[line]}"/>`,
      `<text x="${RIGHT - 80 + 48 * line}" y="28" fill="${COLORS[line]}">${name}</text>`,
    );
  }
  writeImage(file, title, BOTTOM + 32, shapes);
}
