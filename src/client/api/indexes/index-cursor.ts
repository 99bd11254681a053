/** The cursor of an index range, which is the position of its last match. */
export function formatIndexCursor(position: string): string {
  return Buffer.from(position, "latin1").toString("base64url");
}
