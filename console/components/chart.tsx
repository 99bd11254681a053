/** A line chart over time. Its legend shows the latest values, or those under the pointer. */
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { formatTime } from "./format.ts";

export interface Series {
  readonly label: string;
  /** The name of a CSS variable, such as "--accent". */
  readonly color: string;
  /** One value per time. Null leaves a gap. */
  readonly values: readonly (number | null)[];
}

interface ChartProps {
  /** Unix milliseconds, in ascending order. */
  readonly times: readonly number[];
  readonly series: readonly Series[];
  readonly format: (value: number) => string;
  /** The possible distances between two labels of the value axis. The default is decimal. */
  readonly steps?: number[] | undefined;
}

const HEIGHT = 140;
const SPAN_MS_MIN = 20_000;

/** A canvas cannot use CSS variables, so each drawing resolves them for the current theme. */
function resolveColor(element: HTMLElement, variable: string): string {
  element.style.color = `var(${variable})`;
  return getComputedStyle(element).color;
}

function optionsOf(element: HTMLElement, { series, format, steps }: ChartProps): uPlot.Options {
  const color = (variable: string) => () => resolveColor(element, variable);
  const font = `11px ${getComputedStyle(element).fontFamily}`;
  const axis = { font, stroke: color("--muted"), ticks: { show: false } };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    ms: 1,
    padding: [8, 4, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, points: { show: false } },
    scales: {
      x: { range: (_plot, first, last) => [Math.min(first, last - SPAN_MS_MIN), last] },
      y: { range: (_plot, _least, most) => [0, most ? most * 1.15 : 1] },
    },
    axes: [
      {
        ...axis,
        size: 22,
        space: 80,
        grid: { show: false },
        values: (plot, at, _axis, _space, stepMs) =>
          at.map((time) => {
            if (plot.valToPos(time, "x") > plot.width - 80) return "";
            return stepMs < 60_000 ? formatTime(time) : formatTime(time).slice(0, -3);
          }),
      },
      {
        ...axis,
        size: 60,
        space: 28,
        ...(steps && { incrs: steps }),
        grid: { stroke: color("--border"), width: 1 },
        values: (_plot, at) => at.map(format),
      },
    ],
    series: [
      {},
      ...series.map((each) => ({
        stroke: color(each.color),
        fill: () => color(each.color)().replace(")", ", 0.07)"),
        width: 1.75,
        // One value makes no line.
        points: { show: (plot: uPlot) => plot.data[0].length === 1 },
      })),
    ],
  };
}

export function Chart(props: ChartProps) {
  const { times, series, format } = props;
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const [pointed, setPointed] = useState<number | undefined>(undefined);
  useEffect(() => {
    const target = element.current!;
    const hooks = { setCursor: [({ cursor }: uPlot) => setPointed(cursor.idx ?? undefined)] };
    const created = new uPlot({ ...optionsOf(target, props), hooks }, undefined, target);
    plot.current = created;
    const sizes = new ResizeObserver(() => {
      created.setSize({ width: target.clientWidth, height: HEIGHT });
    });
    sizes.observe(target);
    const themes = new MutationObserver(() => created.redraw(false));
    themes.observe(document.documentElement, { attributeFilter: ["data-theme"] });
    return () => {
      sizes.disconnect();
      themes.disconnect();
      created.destroy();
    };
  }, []);
  useEffect(() => {
    plot.current?.setData([[...times], ...series.map(({ values }) => [...values])]);
  }, [times]);
  return (
    <>
      <dl class="legend">
        {series.map(({ label, color, values }) => {
          const value = values.at(pointed ?? -1) ?? null;
          return (
            <div key={label}>
              <dt>
                <span class="swatch" style={{ background: `var(${color})` }} />
                {label}
              </dt>
              <dd>{value === null ? "–" : format(value)}</dd>
            </div>
          );
        })}
      </dl>
      <div ref={element} class="chart" aria-hidden="true" />
    </>
  );
}
