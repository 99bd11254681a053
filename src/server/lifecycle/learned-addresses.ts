/** Collects the addresses of members from statuses and handshakes while startup polls them. */

/** Allows for a member having changed its address a few times. */
const ADDRESSES_PER_MEMBER = 4;

export class LearnedAddresses {
  readonly #byMember: Map<string, readonly string[]> = new Map();
  readonly #isMember: (id: string) => boolean;

  /** The input is untrusted, so only the last few addresses of each member are stored. */
  constructor(isMember: (id: string) => boolean) {
    this.#isMember = isMember;
  }

  get all(): readonly string[] {
    return [...this.#byMember.values()].flat();
  }

  add(member: string, address: string): void {
    if (address === "" || !this.#isMember(member)) return;
    const others = this.#byMember.get(member)?.filter((each) => each !== address) ?? [];
    this.#byMember.set(member, [address, ...others].slice(0, ADDRESSES_PER_MEMBER));
  }
}
