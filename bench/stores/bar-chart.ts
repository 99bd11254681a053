/** Draws groups of horizontal bars as SVG. Each group has its own linear scale from zero. */
import type { Measured } from "../record.ts";

export interface BarGroup {
  readonly title: string;
  readonly bars: readonly Bar[];
}

export interface Bar {
  readonly label: string;
  readonly value: Measured;
  readonly text: string;
  readonly isHighlighted: boolean;
}

export const WIDTH = 720;
const ROW = 24;
const BARS_LEFT = 250;
const BARS_WIDTH = 390;

export function barChart(title: string, groups: readonly BarGroup[]): string {
  const shapes: string[] = [];
  let y = 0;
  for (const group of groups) {
    y += ROW + 8;
    shapes.push(`<text x="16" y="${y}" font-weight="bold">${group.title}</text>`);
    const largest = Math.max(...group.bars.map(({ value }) => value.highest));
    const xOf = (value: number): number => BARS_LEFT + Math.round((BARS_WIDTH * value) / largest);
    for (const { label, value, text, isHighlighted } of group.bars) {
      y += ROW;
      const color = isHighlighted ? "#2f6fdd" : "#a3abb5";
      const width = Math.max(1, xOf(value.median) - BARS_LEFT);
      shapes.push(
        `<text x="${BARS_LEFT - 10}" y="${y}" text-anchor="end">${label}</text>`,
        `<rect x="${BARS_LEFT}" y="${y - 13}" width="${width}" height="17" fill="${color}"/>`,
        `<path d="M${xOf(value.lowest)} ${y - 4.5}H${xOf(value.highest)}" stroke="#1f2328"/>`,
        `<text x="${xOf(value.highest) + 8}" y="${y}">${text}</text>`,
      );
    }
  }
  return svgOf(title, y + ROW, shapes);
}

export function svgOf(title: string, height: number, shapes: readonly string[]): string {
  const size = `width="${WIDTH}" height="${height}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size} viewBox="0 0 ${WIDTH} ${height}" role="img">`,
    `<title>${title}</title>`,
    `<rect ${size} fill="#fff"/>`,
    `<g font-family="sans-serif" font-size="13" fill="#1f2328">`,
    ...shapes,
    "</g>\n</svg>\n",
  ].join("\n");
}
