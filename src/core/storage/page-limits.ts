/** The limits of a page of rows. Clients check them too, and need not load `page-reader.ts`. */

export const CURSOR_BYTES_MAX: number = 8 * 1024;
/** The most keys of damaged rows that one page lists. */
export const DAMAGED_KEYS_MAX = 4096;
