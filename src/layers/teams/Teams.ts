/**
 * Divides the bounded resources of a server between teams. A team is all clients that use the same
 * limited token, which is a token with rights to only parts of the data. The token's name
 * identifies the team.
 *
 * One rule holds for all resources: a team gets more only while it holds less than the amount that
 * is still free. So one team takes at most half, two take a third each, and the next team always
 * finds room. The rule needs no setting and no list of teams. Callers without a team have only the
 * overall limit.
 */

/** `undefined` stands for the server itself, and for clients without a limited token. */
export type Team = string | undefined

/** Counts how much of one resource each team holds. */
export class Shares {
  readonly #held = new Map<string, number>()

  of(team: Team): number {
    return team === undefined ? 0 : this.#held.get(team) ?? 0
  }

  /** Returns true if `team` may take more, given how much of the resource is free. */
  hasRoom(team: Team, free: number): boolean {
    return this.of(team) < free
  }

  /** `amount` is negative when the team gives something back. */
  add(team: Team, amount: number): void {
    if (team === undefined) return
    const held = this.of(team) + amount
    if (held === 0) this.#held.delete(team)
    else this.#held.set(team, held)
  }
}

/**
 * Returns the order in which to evict `holders`, such as connections whose buffers already take too
 * much memory. The team that holds the most comes first, and within a team the largest holder. All
 * holders without a team count as one team.
 */
export const heaviestFirst = <H>(
  holders: Iterable<H>,
  teamOf: (holder: H) => Team,
  amountOf: (holder: H) => number
): ReadonlyArray<H> => {
  const all = Array.from(holders, (holder) => ({ holder, team: teamOf(holder), amount: amountOf(holder) }))
    .filter(({ amount }) => amount > 0)
  const totals = new Map<Team, number>()
  const totalOf = (team: Team): number => totals.get(team) ?? 0
  for (const { amount, team } of all) totals.set(team, totalOf(team) + amount)
  return all.toSorted((a, b) => totalOf(b.team) - totalOf(a.team) || b.amount - a.amount).map(({ holder }) => holder)
}
