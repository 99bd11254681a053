/** How long the proposals of a register wait for others, and for each other. */
export interface RegisterConfig {
  /** What takes longer is begun anew under a higher ballot, and may then take twice as long. */
  readonly roundMs: number;
  /** After a refusal a proposal rests up to so long, and up to twice that after the next. */
  readonly restMs: number;
  readonly restMsMax: number;
}

export const DEFAULT_REGISTER_CONFIG: RegisterConfig = {
  roundMs: 250,
  restMs: 4,
  restMsMax: 500,
};
