/**
 * Draws the partitions clockwise from the top, with one track per replica. The outer track is the
 * first replica. The view box is 400 by 400 with the origin in the center.
 */
import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import { nodeColor } from "./node-color.tsx";

interface RingProps {
  /** The text alternative of the picture. */
  readonly label: string;
  /** The replicas of each partition. */
  readonly partitions: readonly (readonly string[])[];
  /** Replicas for which this returns true are drawn faintly. */
  readonly isFaded?: (node: string) => boolean;
  /** Partitions with a mark outside the ring, by CSS color. */
  readonly marks?: ReadonlyMap<number, string>;
  readonly selected?: number | undefined;
  /** The position of a key, from 0 to 1. */
  readonly position?: number | undefined;
  readonly onSelect?: (partition: number) => void;
  /** SVG content that is drawn on top. The center is free up to a radius of 110. */
  readonly children?: ComponentChildren;
}

const OUTER = 178;
const INNER = 116;

/** Returns the point at a fraction of a clockwise turn. */
export function ringPoint(turn: number, radius: number): { x: number; y: number } {
  const angle = 2 * Math.PI * turn;
  return { x: radius * Math.sin(angle), y: -radius * Math.cos(angle) };
}

function sector(partition: number, count: number, inner: number, outer: number): string {
  const gap = count > 256 ? 0 : Math.min(0.003, 0.08 / count);
  const [from, to] = [partition / count + gap, (partition + 1) / count - gap];
  const at = (turn: number, radius: number) => {
    const { x, y } = ringPoint(turn, radius);
    return `${x.toFixed(2)} ${y.toFixed(2)}`;
  };
  const arc = (radius: number) => `A${radius} ${radius} 0 ${to - from > 0.5 ? 1 : 0}`;
  const outside = `M${at(from, outer)}${arc(outer)} 1 ${at(to, outer)}`;
  return `${outside}L${at(to, inner)}${arc(inner)} 0 ${at(from, inner)}Z`;
}

/** Sectors of the same color share a path, so thousands of partitions need few elements. */
function fillSectors(sectors: readonly (readonly [fill: string, path: string])[]) {
  const paths = new Map<string, string>();
  for (const [fill, path] of sectors) paths.set(fill, (paths.get(fill) ?? "") + path);
  return [...paths].map(([fill, path]) => <path key={fill} d={path} style={{ fill }} />);
}

function drawTracks(partitions: RingProps["partitions"], isFaded: RingProps["isFaded"]) {
  const width = (OUTER - INNER) / Math.max(1, ...partitions.map(({ length }) => length));
  const sectors = partitions.flatMap((replicas, partition) =>
    replicas.map((node, track) => {
      const color = nodeColor(node);
      const fill = isFaded?.(node) ? `color-mix(in srgb, ${color} 16%, transparent)` : color;
      const outer = OUTER - track * width;
      return [fill, sector(partition, partitions.length, outer - width + 2, outer)] as const;
    }),
  );
  return <g>{fillSectors(sectors)}</g>;
}

export function Ring(props: RingProps) {
  const { label, partitions, isFaded, marks, selected, position, onSelect, children } = props;
  const count = partitions.length;
  // The tracks have up to 50,000 sectors, so a poll or a selection must not draw them again.
  const nodes = useMemo(() => [...new Set(partitions.flat())], [partitions]);
  const faded = nodes.filter((node) => isFaded?.(node)).join();
  const tracks = useMemo(() => drawTracks(partitions, isFaded), [partitions, faded]);
  const marked = [...(marks ?? [])].map(
    ([partition, color]) => [color, sector(partition, count, OUTER + 5, OUTER + 10)] as const,
  );
  const select = (event: MouseEvent) => {
    const box = (event.currentTarget as Element).getBoundingClientRect();
    const x = event.clientX - box.left - box.width / 2;
    const y = event.clientY - box.top - box.height / 2;
    onSelect?.(Math.floor(((Math.atan2(x, -y) / (2 * Math.PI) + 1) % 1) * count));
  };
  return (
    <svg class="ring" viewBox="-200 -200 400 400" role="img" aria-label={label}>
      {tracks}
      {fillSectors(marked)}
      {selected !== undefined && (
        <path class="ring-selected" d={sector(selected, count, INNER - 1, OUTER + 3)} />
      )}
      {position !== undefined && (
        <path class="ring-key" d="M0-183l-7-14h14Z" transform={`rotate(${360 * position})`} />
      )}
      {onSelect && <circle class="ring-target" r={OUTER} onClick={select} />}
      {children}
    </svg>
  );
}
