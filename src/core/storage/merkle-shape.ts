/** The shape of a Merkle tree. The codecs need it, and a client must not load the tree for that. */
export const BRANCHES = 64;
export const LEAVES_PER_BRANCH = 64;
export const LEAVES: number = BRANCHES * LEAVES_PER_BRANCH;
