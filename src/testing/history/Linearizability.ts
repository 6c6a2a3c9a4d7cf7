/**
 * Decides whether a concurrent history is linearizable: whether each operation can have taken
 * effect at one instant between its call and its return, so that all answers are those of one
 * sequential object (Herlihy & Wing, "Linearizability: a correctness condition for concurrent
 * objects", 1990).
 *
 * The search is the algorithm of Wing & Gong ("Testing and verifying concurrent objects", 1993)
 * with two additions by Lowe ("Testing for linearizability", 2017). To *place* an operation is to
 * append it to the order that the search is building. A *pair* is a set of placed operations with
 * the state that they lead to. Lowe's additions are to remember the pairs that lead nowhere, and to
 * keep the calls and returns in a linked list with undo.
 *
 * Operations of unknown outcome stay concurrent with everything after them. These rules keep the
 * search short, without changing its verdict:
 *
 * 1. Operations of unknown outcome need not be placed, so they are placed only right before an
 *    operation of known outcome. The search tries short sequences of them first.
 * 2. A pair is skipped if the search has reached it before with fewer operations of unknown outcome
 *    placed, because that visit had at least the same ways to continue.
 * 3. Operations of unknown outcome with equal `inputKey` are interchangeable, so they are placed in
 *    the order of their calls.
 * 4. A read that can be placed next is placed at once, without trying the alternatives.
 *
 * Check a whole store key by key: linearizability is local (Herlihy & Wing, theorem 1), and the
 * search is exponential in the number of overlapping operations. The same operations always have
 * the same verdict and the same explanation.
 */

/** One call of a client. Times are in nanoseconds on one clock; only their order matters. */
export interface Operation<I, O> {
  readonly client: number
  readonly input: I
  /**
   * `undefined`: the outcome is unknown. The operation may take effect at any time after `call`, or
   * never.
   */
  readonly output: O | undefined
  readonly call: number
  /** `undefined`: no return was observed. Ignored if the outcome is unknown. */
  readonly return: number | undefined
}

/** The sequential specification of an object. All functions must be pure. */
export interface Model<S, I, O> {
  readonly initial: S
  /**
   * Returns every state that may follow, or none if `output` is impossible in `state`. If `output`
   * is undefined, the operation took effect and its answer is unknown. Returns several states if
   * the outcome allows several.
   */
  readonly apply: (state: S, input: I, output: O | undefined) => ReadonlyArray<S>
  /**
   * Returns a key by which the search recognizes a state that it has visited. Equal states must
   * have equal keys, and states with equal keys may differ only in `rank`.
   */
  readonly keyOf: (state: S) => string
  /**
   * Orders the states that have the same `keyOf`, so that the search can skip some. Every sequence
   * of operations that may follow the state of higher rank must also be possible after the state of
   * lower rank. Default: 0.
   */
  readonly rank?: (state: S) => number
  /**
   * Returns true only for operations that merely observe the state. If `apply` accepts such an
   * operation and returns the same state object, the search places the operation at once. Placing
   * it later would explain no more answers. Default: false.
   */
  readonly isRead?: (input: I, output: O) => boolean
  /**
   * Returns true if an operation of unknown outcome with this input can take effect neither in
   * `state` nor in any later state. Whether it took effect earlier then makes no difference. The
   * result must be the same for states with equal keys, except that it may be false for a state of
   * lower rank and true for one of higher rank. Default: false.
   */
  readonly isOver?: (state: S, input: I) => boolean
  /**
   * Returns a key for an input. Inputs with equal keys must have the same effect in every state.
   * Default: the input itself, with objects compared by identity.
   */
  readonly inputKey?: (input: I) => string
  /** Formats an operation for explanations. Default: JSON. */
  readonly describe?: (input: I, output: O | undefined) => string
  /** Formats a state for explanations. Default: `keyOf`. */
  readonly describeState?: (state: S) => string
}

/** The result of a check, with the evidence for it. */
export type Verdict<I, O> =
  /**
   * `order` explains every answer. It leaves out operations of unknown outcome that need not have
   * happened.
   */
  | { readonly _tag: "Linearizable"; readonly order: ReadonlyArray<Operation<I, O>> }
  | {
    readonly _tag: "NotLinearizable"
    /** A table for people to read, with the last operations of `placed` and those of `stuck`. */
    readonly explanation: string
    /** The longest order found for a prefix of the history. */
    readonly placed: ReadonlyArray<Operation<I, O>>
    /**
     * The operations that could come after `placed`, judging by their times. The model rejects the
     * answer of each of them at this point.
     */
    readonly stuck: ReadonlyArray<Operation<I, O>>
  }
  /** The search gave up, so nothing is known about the history. This is not a pass. */
  | { readonly _tag: "Undecided"; readonly explanation: string }

/** Limits of the search. */
export interface Options {
  /**
   * Gives up after this many pairs (operations placed, state). The default, 500,000, takes a few
   * hundred MB and a few seconds.
   */
  readonly statesMax?: number
}

const statesMaxDefault = 500_000

/**
 * A sequence of placed operations, as a linked list from its end: the state that it leads to, its
 * last operation, and the sequence before that operation.
 */
interface Reached<S, I, O> {
  readonly state: S
  /**
   * For each group of interchangeable operations of unknown outcome (rule 3 in the file's header),
   * how many of them the sequence has placed.
   */
  readonly used: ReadonlyArray<number>
  readonly before: Reached<S, I, O> | undefined
  readonly operation: Operation<I, O> | undefined
}

interface Move<S, I, O> extends Reached<S, I, O> {
  readonly taken: number
}

/**
 * A frame of the depth-first search's stack. It stands for one set of placed operations of known
 * outcome.
 */
interface Frame<S, I, O> {
  /** The operation whose placement made this frame; `undefined` for the root. */
  readonly taken: number | undefined
  readonly setKey: string
  /**
   * `next` lists the operations of known outcome that may be placed next. `deadline` is the
   * earliest return of an unplaced operation. An operation that is called later can't be next.
   */
  readonly next: ReadonlyArray<number>
  readonly deadline: number
  /**
   * The chains to try before the next operation of known outcome, shortest first. A chain is a
   * sequence of operations of unknown outcome. Those before index `at` have been tried.
   */
  readonly chains: Array<Reached<S, I, O>>
  at: number
  /**
   * The untried ways to place an operation of known outcome after the current chain. The last
   * element is tried next.
   */
  moves: Array<Move<S, I, O>>
}

/**
 * The operations of known outcome that are not placed yet, as a linked list of their calls and
 * returns in order of time (Lowe, §3). Event `2i` is the call of operation `i`, and `2i + 1` is its
 * return. A sentinel event, `end`, closes the list into a ring. Operations are numbered in the
 * order of their calls.
 */
class Unplaced {
  private readonly next: Int32Array
  private readonly previous: Int32Array
  /**
   * The set of placed operations as bits, 16 to a word, so that each word is one character of
   * `key`.
   */
  private readonly bits: Uint16Array
  /**
   * A stack with the highest placed operation after each `place`. A stack is enough, because
   * placing is undone in reverse order.
   */
  private readonly highest: Array<number> = [-1]
  private readonly end: number
  private readonly returns: ReadonlyArray<number>

  constructor(calls: ReadonlyArray<number>, returns: ReadonlyArray<number>) {
    this.returns = returns
    this.end = 2 * calls.length
    this.next = new Int32Array(this.end + 1)
    this.previous = new Int32Array(this.end + 1)
    this.bits = new Uint16Array((calls.length >> 4) + 1)
    const timeOf = (event: number) => (event % 2 === 0 ? calls : returns)[event >> 1] ?? 0
    // At the same instant calls come before returns, because the operations overlap.
    const events = Array.from({ length: this.end }, (_, event) => event)
      .toSorted((a, b) => timeOf(a) - timeOf(b) || (a % 2) - (b % 2) || a - b)
    let last = this.end
    for (const event of [...events, this.end]) {
      this.next[last] = event
      this.previous[event] = last
      last = event
    }
  }

  get placedCount(): number {
    return this.highest.length - 1
  }

  /**
   * Returns the operations that may be placed next, in the order of their calls, and the time of
   * the earliest return. They are the unplaced operations that were called before that return.
   */
  first(): { readonly next: ReadonlyArray<number>; readonly deadline: number } {
    const next: Array<number> = []
    let event = this.next[this.end] ?? this.end
    while (event !== this.end && event % 2 === 0) {
      next.push(event >> 1)
      event = this.next[event] ?? this.end
    }
    return { next, deadline: event === this.end ? Infinity : this.returns[event >> 1] ?? Infinity }
  }

  place(operation: number): void {
    for (const event of [2 * operation, 2 * operation + 1]) {
      const previous = this.previous[event] ?? 0
      const next = this.next[event] ?? 0
      this.next[previous] = next
      this.previous[next] = previous
    }
    this.flip(operation)
    this.highest.push(Math.max(operation, this.highest.at(-1) ?? -1))
  }

  /** Undoes the last `place`. */
  undo(operation: number): void {
    this.highest.pop()
    this.flip(operation)
    for (const event of [2 * operation + 1, 2 * operation]) {
      this.next[this.previous[event] ?? 0] = event
      this.previous[this.next[event] ?? 0] = event
    }
  }

  /**
   * Returns a string that identifies the set of placed operations. It holds the words of `bits`,
   * without the leading words that are full and the trailing words that are empty.
   */
  key(): string {
    let word = (this.next[this.end] ?? 0) >> 5
    const last = (this.highest.at(-1) ?? -1) >> 4
    let key = `${word}:`
    for (; word <= last; word++) key += String.fromCharCode(this.bits[word] ?? 0)
    return key
  }

  private flip(operation: number): void {
    const word = operation >> 4
    this.bits[word] = (this.bits[word] ?? 0) ^ (1 << (operation & 15))
  }
}

const isCovered = (less: ReadonlyArray<number>, cost: ReadonlyArray<number>): boolean => {
  for (let i = cost.length - 1; i >= 0; i--) if ((less[i] ?? 0) > (cost[i] ?? 0)) return false
  return true
}

/**
 * The most costs that `Visited` remembers for one pair (operations placed, state). Comparing more
 * would take longer than searching.
 */
const rememberedMax = 100

/**
 * The pairs (operations placed, state) that the search has reached, each with the costs of its
 * visits. A *cost* is an array that counts the operations of unknown outcome that the visit had
 * placed, by group, and ends with the state's rank. See rule 2 in the file's header.
 */
class Visited {
  count = 0
  private readonly costs = new Map<string, Array<ReadonlyArray<number>>>()

  /**
   * Records that the search has reached the pair `key` at `cost`, and returns true. Returns false
   * if an earlier visit cost no more in every element, so that the search can skip this visit.
   */
  admits(key: string, cost: ReadonlyArray<number>): boolean {
    const known = this.costs.get(key)
    if (known === undefined) this.costs.set(key, [cost])
    else if (known.some((less) => isCovered(less, cost))) return false
    else if (known.length < rememberedMax) known.push(cost)
    this.count++
    return true
  }
}

const tracePath = <S, I, O>(last: Reached<S, I, O>): ReadonlyArray<Operation<I, O>> => {
  const path: Array<Operation<I, O>> = []
  for (let at: Reached<S, I, O> | undefined = last; at?.operation !== undefined; at = at.before) path.push(at.operation)
  return path.toReversed()
}

/** Groups interchangeable operations of unknown outcome, each group in the order of the calls. */
const groupEquivalent = <S, I, O>(model: Model<S, I, O>, unknown: ReadonlyArray<Operation<I, O>>) => {
  const groups = new Map<unknown, Array<Operation<I, O>>>()
  for (const operation of unknown) {
    const key = model.inputKey === undefined ? operation.input : model.inputKey(operation.input)
    const group = groups.get(key)
    if (group === undefined) groups.set(key, [operation])
    else group.push(operation)
  }
  return [...groups.values()]
}

class Search<S, I, O> {
  private readonly visited = new Visited()
  private readonly model: Model<S, I, O>
  private readonly known: ReadonlyArray<Operation<I, O>>
  private readonly groups: ReadonlyArray<ReadonlyArray<Operation<I, O>>>
  private readonly unplaced: Unplaced
  private readonly statesMax: number
  private furthest: { readonly reached: Reached<S, I, O>; readonly next: ReadonlyArray<number>; readonly count: number }

  constructor(model: Model<S, I, O>, operations: ReadonlyArray<Operation<I, O>>, statesMax: number) {
    this.model = model
    this.statesMax = statesMax
    const sorted = operations.toSorted((a, b) => a.call - b.call)
    this.known = sorted.filter(({ output }) => output !== undefined)
    this.groups = groupEquivalent(model, sorted.filter(({ output }) => output === undefined))
    this.unplaced = new Unplaced(this.known.map(({ call }) => call), this.known.map((one) => one.return ?? Infinity))
    this.furthest = {
      reached: { state: model.initial, used: this.groups.map(() => 0), before: undefined, operation: undefined },
      next: [],
      count: -1
    }
  }

  run(): Verdict<I, O> {
    if (this.known.length === 0) return { _tag: "Linearizable", order: [] }
    const frames = [this.frame(undefined, this.unplaced.key(), this.furthest.reached)]
    for (let frame = frames.at(-1); frame !== undefined; frame = frames.at(-1)) {
      const move = frame.moves.pop()
      if (move === undefined) {
        if (this.followChain(frame)) continue
        if (frame.taken !== undefined) this.unplaced.undo(frame.taken)
        frames.pop()
        continue
      }
      this.unplaced.place(move.taken)
      if (this.unplaced.placedCount === this.known.length) return { _tag: "Linearizable", order: tracePath(move) }
      const setKey = this.unplaced.key()
      if (this.isNew(setKey, move)) frames.push(this.frame(move.taken, setKey, move))
      else this.unplaced.undo(move.taken)
      if (this.visited.count > this.statesMax) {
        const most = `at most ${this.furthest.count} of ${this.known.length} operations were placed`
        return { _tag: "Undecided", explanation: `no verdict within ${this.statesMax} states; ${most}` }
      }
    }
    return this.notLinearizable()
  }

  private isNew(setKey: string, { state, used }: Reached<S, I, O>): boolean {
    const { isOver, keyOf, rank } = this.model
    // Compute the cost for `Visited`. An operation that can no longer take effect counts as unused.
    // The rank is part of the cost, because a higher rank also leaves fewer ways to continue.
    const cost = used.map((n, g) => {
      const input = this.groups[g]?.[0]?.input
      return n > 0 && input !== undefined && isOver?.(state, input) === true ? 0 : n
    })
    cost.push(rank?.(state) ?? 0)
    return this.visited.admits(`${setKey.length}:${setKey}${keyOf(state)}`, cost)
  }

  private frame(taken: number | undefined, setKey: string, reached: Reached<S, I, O>): Frame<S, I, O> {
    const { deadline, next } = this.unplaced.first()
    const count = this.unplaced.placedCount
    if (count > this.furthest.count) this.furthest = { reached, next, count }
    return { taken, setKey, next, deadline, chains: [reached], at: 0, moves: [] }
  }

  /**
   * Follows the next chain of the frame: finds the operations that may come after it, and the
   * chains that are longer by one. Returns false if no chain is left.
   */
  private followChain(frame: Frame<S, I, O>): boolean {
    const chain = frame.chains[frame.at++]
    if (chain === undefined) return false
    const moves: Array<Move<S, I, O>> = []
    for (const taken of frame.next) {
      const operation = this.known[taken]
      if (operation === undefined) continue
      const { input, output } = operation
      for (const state of this.model.apply(chain.state, input, output)) {
        const move = { state, used: chain.used, before: chain, operation, taken }
        if (output !== undefined && Object.is(state, chain.state) && this.model.isRead?.(input, output) === true) {
          frame.moves = [move]
          return true
        }
        moves.push(move)
      }
    }
    frame.moves = moves.toReversed()
    this.lengthen(frame, chain)
    return true
  }

  private lengthen(frame: Frame<S, I, O>, chain: Reached<S, I, O>): void {
    for (const [g, group] of this.groups.entries()) {
      const operation = group[chain.used[g] ?? 0]
      if (operation === undefined || operation.call > frame.deadline) continue
      const used = chain.used.with(g, (chain.used[g] ?? 0) + 1)
      for (const state of this.model.apply(chain.state, operation.input, undefined)) {
        const longer = { state, used, before: chain, operation }
        if (this.isNew(frame.setKey, longer)) frame.chains.push(longer)
      }
    }
  }

  private notLinearizable(): Verdict<I, O> {
    const { next, reached } = this.furthest
    const placed = tracePath(reached)
    const stuck = next.flatMap((operation) => this.known[operation] ?? [])
    const explanation = explain(this.model, placed, reached.state, stuck, this.known.length)
    return { _tag: "NotLinearizable", placed, stuck, explanation }
  }
}

const milliseconds = (ns: number): string => (ns / 1e6).toFixed(3)

const explain = <S, I, O>(
  model: Model<S, I, O>,
  placed: ReadonlyArray<Operation<I, O>>,
  state: S,
  stuck: ReadonlyArray<Operation<I, O>>,
  total: number
): string => {
  const describe = model.describe ?? ((input: I, output: O | undefined) => JSON.stringify({ input, output }))
  const row = (position: string, operation: Operation<I, O>): string => {
    const end = operation.output === undefined ? "?" : milliseconds(operation.return ?? Infinity)
    return position.padStart(8) + milliseconds(operation.call).padStart(14) + end.padStart(14)
      + String(operation.client).padStart(8) + `  ${describe(operation.input, operation.output)}`
  }
  const hidden = Math.max(0, placed.length - 12)
  const knownCount = placed.filter(({ output }) => output !== undefined).length
  return [
    `${knownCount} of ${total} operations can be put in an order that explains their answers, and no order goes further`,
    "   order       call ms     return ms  client  operation",
    ...(hidden === 0 ? [] : [`          … ${hidden} before`]),
    ...placed.slice(hidden).map((operation, i) => row(String(hidden + i + 1), operation)),
    `          here the state is: ${model.describeState?.(state) ?? model.keyOf(state)}`,
    ...stuck.map((operation) => row("cannot", operation))
  ].join("\n")
}

/**
 * Searches for an order of `operations` that explains every answer.
 *
 * Operations that certainly had no effect must be left out. Reads of unknown outcome should be left
 * out too, because they carry no information. Throws `RangeError` if an operation returns before
 * its call.
 */
export const check = <S, I, O>(
  model: Model<S, I, O>,
  operations: ReadonlyArray<Operation<I, O>>,
  options: Options = {}
): Verdict<I, O> => {
  for (const { call, client, output, return: end } of operations) {
    if (Number.isNaN(call) || (output !== undefined && end !== undefined && !(end >= call))) {
      throw new RangeError(`an operation of client ${client} returns at ${end}, which is not after its call at ${call}`)
    }
  }
  return new Search(model, operations, options.statesMax ?? statesMaxDefault).run()
}
