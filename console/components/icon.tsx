/** Decorative line icons, and the logo. */

const CIRCLE = "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18";
const PATHS = {
  overview: "M3 12h4l3-8 4 16 3-8h4",
  ring: `${CIRCLE}M12 8a4 4 0 1 0 0 8 4 4 0 0 0 0-8V3M15.5 14l4.3 2.5M8.5 14l-4.3 2.5`,
  replication: "M4 8h15m-4-4 4 4-4 4M20 16H5m4-4-4 4 4 4",
  data: "M4 6c0-4 16-4 16 0s-16 4-16 0v12c0 4 16 4 16 0V6M4 12c0 4 16 4 16 0",
  top: "M4 6h16M4 12h10M4 18h5",
  operations: "M4 7h9m4 0h3M4 17h3m4 0h9M13 4h4v6h-4ZM7 14h4v6H7Z",
  events: "M9 6h11M9 12h11M9 18h11M4.5 6v.01M4.5 12v.01M4.5 18v.01",
  theme: `${CIRCLE}v18M12 8h5M12 12h7M12 16h5`,
  good: `${CIRCLE}M8 12.5l3 3 5-6.5`,
  warning: "M12 4 2.5 20h19ZM12 10v4m0 3v.01",
  danger: `${CIRCLE}M9 9l6 6m0-6-6 6`,
};

export function Icon({ name }: { readonly name: keyof typeof PATHS }) {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}

export function Logo() {
  return (
    <span class="logo">
      <svg viewBox="0 0 32 32" fill="none" stroke-width="6" aria-hidden="true">
        <path stroke="#6366f1" d="M17.5 4.1a12 12 0 0 1 9.56 16.56" />
        <path stroke="#14b8a6" d="M25.56 23.25a12 12 0 0 1-19.12 0" />
        <path stroke="#f59e0b" d="M4.94 20.66A12 12 0 0 1 14.5 4.1" />
      </svg>
      Gramme
    </span>
  );
}
