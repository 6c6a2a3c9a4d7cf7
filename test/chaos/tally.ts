/** The machine of a run with `--machine`. It imports nothing, so that each build can serve it. */

export interface Call {
  readonly caller: number
  /** Rises with each call of this caller. */
  readonly number: number
}

export interface Receipt {
  /** The number of all calls so far, including this one. */
  readonly count: number
  readonly index: number
  /** The caller's call that was applied before this one, or 0. */
  readonly previous: number
}

interface State {
  count: number
  /** The number of calls that were applied twice in a row. */
  repeats: number
  readonly latest: Record<number, number>
}

export const tally = {
  initial: { count: 0, repeats: 0, latest: {} } as State,
  apply(state: State, { caller, number }: Call, { index }: { readonly index: number }): Receipt {
    const previous = state.latest[caller] ?? 0
    if (previous === number) state.repeats++
    state.latest[caller] = number
    return { count: ++state.count, index, previous }
  },
  query: ({ count, repeats }: State) => ({ count, repeats })
}
