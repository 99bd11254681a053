/** A horizontal bar for progress or a share. */

interface MeterProps {
  readonly label: string;
  /** From 0 to 1. */
  readonly fraction: number;
  readonly color?: string;
}

export function Meter({ label, fraction, color = "var(--accent)" }: MeterProps) {
  // Only finished work fills the bar.
  const percent = Math.floor(100 * Math.min(1, Math.max(0, fraction || 0)));
  return (
    <span class="meter" role="meter" aria-label={label} aria-valuenow={percent}>
      <span style={{ width: `${percent}%`, background: color }} />
    </span>
  );
}
