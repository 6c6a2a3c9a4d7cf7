/**
 * Everything that a seed decides about a simulated run in which client programs use a cluster: the
 * feature under test, the cluster, and the faults.
 */
import { Draws } from "../Draws.ts"

/**
 * A fault of the servers, of a program or of the store. `place` is the number of the simulated host
 * whose program the fault strikes.
 */
export type Fault =
  // Servers
  | { readonly _tag: "CrashLeader" }
  | { readonly _tag: "IsolateLeader" }
  | { readonly _tag: "PauseLeader" }
  | { readonly _tag: "Outage" }
  | { readonly _tag: "LongOutage"; readonly cue: string }
  | { readonly _tag: "Transfer" }
  // Programs
  | { readonly _tag: "Kill"; readonly place: number }
  | AtWrite
  | { readonly _tag: "Stop"; readonly place: number }
  | { readonly _tag: "Pause"; readonly place: number }
  | { readonly _tag: "Cut"; readonly place: number }
  | { readonly _tag: "Late"; readonly place: number; readonly ratio: number; readonly delayMsMax: number }
  | { readonly _tag: "WallClock"; readonly place: number; readonly byMs: number }
  | Operation
  | Aimed

/**
 * The kinds of faults that wait until a program of the service does something, such as taking a
 * lock or sending a write, and strike at that moment.
 */
export const aimedKinds = [
  "PauseHolder",
  "CutHolder",
  "PauseAfterRead",
  "PauseAfterWrite",
  "LoseAnswer",
  "LateWrite",
  "LagFollower",
  "KillScheduled"
] as const

export interface Aimed {
  readonly _tag: typeof aimedKinds[number]
}

export const isAimed = (fault: { readonly _tag: Kind }): fault is Aimed =>
  aimedKinds.some((kind) => kind === fault._tag)

/**
 * A fault that waits for the `nth` write of the program on host `place`, because a fault at a
 * random time would rarely coincide with a write.
 */
export interface AtWrite {
  readonly _tag: "KillBeforeWrite" | "KillAfterWrite" | "CutAfterWrite"
  readonly place: number
  readonly nth: number
}

/** A fault that an operator causes. */
export type Operation =
  // The store
  | { readonly _tag: "Revoke"; readonly luck: number }
  | { readonly _tag: "FullStore" }
  // Another cluster at the same addresses
  | { readonly _tag: "Restore" }
  | { readonly _tag: "Recover" }
  | { readonly _tag: "CreateAnew" }

export type Kind = Fault["_tag"]

/** The kinds of faults that a plan draws from by default. */
export const kinds = [
  "CrashLeader",
  "IsolateLeader",
  "PauseLeader",
  "Outage",
  "Transfer",
  "Kill",
  "Stop",
  "Pause",
  "Cut",
  "Late",
  "WallClock",
  "Revoke",
  "FullStore",
  "Restore",
  "Recover",
  "CreateAnew"
] as const satisfies ReadonlyArray<Kind>

/**
 * The kinds of faults that `drawFault` can draw, and that the option `kinds` can select. Long
 * outages and the `aimedKinds` are planned separately.
 */
export type Common = Exclude<Kind, "LongOutage" | Aimed["_tag"]>

/** A fault and its time, in milliseconds since the start of the run. */
export interface Planned {
  readonly number: number
  readonly fromMs: number
  readonly toMs: number
  readonly fault: Fault
}

export interface Plan {
  readonly seed: number
  readonly feature: string
  readonly size: number
  readonly programs: number
  readonly electionTimeoutMs: number
  /** The time at which the cluster is created. The programs start at 0. */
  readonly clusterFromMs: number
  /** The wall clock at the start, in milliseconds since 1970. */
  readonly epochMs: number
  /** The average number of operations after which a fiber yields (`Simulator.Options`). */
  readonly yieldEveryOps: number
  readonly faultyMs: number
  readonly faults: ReadonlyArray<Planned>
}

/**
 * The values from which a seed chooses the dimensions of a run, such as its numbers of servers,
 * programs and faults. All items of a list are equally likely.
 */
export interface Scale {
  readonly sizes: ReadonlyArray<number>
  readonly programs: ReadonlyArray<number>
  readonly faultyMs: ReadonlyArray<number>
  /** The average number of faults in a run. */
  readonly faults: number
  /**
   * Faults that every run gets, in addition to those of randomly chosen kinds. A run has one fault
   * of `kind` for each `everyMs` of its `faultyMs`. Each lasts for `ms`, plus up to a second at
   * random.
   */
  readonly always?: ReadonlyArray<{ readonly kind: Common; readonly everyMs: number; readonly ms: number }>
  /**
   * Choices for the longest duration of a fault. Each fault picks one, so that short faults are as
   * likely as long ones.
   */
  readonly longestMs: ReadonlyArray<number>
  /**
   * The longest delay of a request during a `Late` fault. It also limits how long after the
   * programs the cluster starts.
   */
  readonly lateMsMax: number
  /** The store's size limit. It is small, so that a fault can fill the store quickly. */
  readonly storeBytesMax: number
  /**
   * The share of runs in which all servers are down for minutes. Such an outage begins when the
   * feature signals one of the named moments in `cues` with `Stage.cue`.
   */
  readonly longOutages?: { readonly share: number; readonly cues: ReadonlyArray<string> }
}

/**
 * The default scale. It has only about ten faults in a run, so that programs get something done
 * between them.
 */
export const scaleDefault: Scale = {
  sizes: [1, 3, 3],
  programs: [2, 3, 4],
  faultyMs: [15_000, 30_000, 60_000],
  faults: 10,
  longestMs: [300, 3000, 15_000],
  lateMsMax: 20_000,
  storeBytesMax: 1 << 20
}

export interface Overrides {
  readonly scale?: Scale | undefined
  readonly feature?: string
  readonly kinds?: ReadonlyArray<Common>
  /** Keeps only the faults with these numbers. */
  readonly keep?: ReadonlyArray<number>
}

const drawFault = (kind: Common, draws: Draws, programs: number, { lateMsMax }: Scale): Fault => {
  const place = draws.between(1, programs)
  switch (kind) {
    case "Kill":
    case "Stop":
    case "Pause":
    case "Cut":
      return { _tag: kind, place }
    case "KillBeforeWrite":
    case "KillAfterWrite":
    case "CutAfterWrite":
      return { _tag: kind, place, nth: draws.between(1, 4) }
    case "Late":
      return { _tag: kind, place, ratio: draws.pick([0.1, 0.5, 1]), delayMsMax: draws.pick([500, 3000, lateMsMax]) }
    case "WallClock":
      return { _tag: kind, place, byMs: draws.pick([-1, 1]) * draws.pick([900, 5000, 60_000, 7_200_000]) }
    case "Revoke":
      return { _tag: kind, luck: draws.below(2 ** 32) }
    default:
      return { _tag: kind }
  }
}

/**
 * Draws the faults of a run. Half of the runs have only one or two kinds of faults. That makes the
 * checks stricter, because there are fewer faults that could excuse a surprising result.
 */
const drawFaults = (
  draws: Draws,
  options: Pick<Plan, "faultyMs" | "programs"> & { readonly of: ReadonlyArray<Common>; readonly scale: Scale }
) => {
  const { faultyMs, of, programs, scale } = options
  const share = draws.pick([0.1, 0.2, 0.4])
  const faults: Array<Planned> = []
  const present = draws.happens(0.5)
    ? draws.shuffled(of).slice(0, draws.between(1, 2))
    : of.filter(() => draws.happens(share))
  const everyMs = faultyMs * Math.max(1, present.length) / scale.faults
  for (const kind of present) {
    for (
      let fromMs = draws.below(Math.ceil(2 * everyMs));
      fromMs < faultyMs;
      fromMs += draws.between(1, Math.ceil(2 * everyMs))
    ) {
      const toMs = Math.min(faultyMs, fromMs + draws.between(1, draws.pick(scale.longestMs)))
      faults.push({ number: 0, fromMs, toMs, fault: drawFault(kind, draws, programs, scale) })
    }
  }
  if (scale.longOutages !== undefined && of.includes("Outage") && draws.happens(scale.longOutages.share)) {
    const fault = { _tag: "LongOutage", cue: draws.pick(scale.longOutages.cues) } as const
    const fromMs = draws.below(faultyMs / 2)
    faults.push({ number: 0, fromMs, toMs: fromMs + draws.between(60_000, 300_000), fault })
  }
  for (const { everyMs, kind, ms } of scale.always ?? []) {
    for (let i = 0; i < faultyMs / everyMs; i++) {
      const fromMs = draws.below(faultyMs)
      const toMs = fromMs + ms + draws.between(1, 1000)
      faults.push({ number: 0, fromMs, toMs, fault: drawFault(kind, draws, programs, scale) })
    }
  }
  return faults.toSorted((a, b) => a.fromMs - b.fromMs).map(({ fault, fromMs, toMs }, i) => ({
    number: i + 1,
    fromMs,
    toMs,
    fault
  }))
}

/** Returns the plan that `seed` decides. `features` are the names of all features. */
export const plan = (seed: number, features: ReadonlyArray<string>, overrides: Overrides = {}): Plan => {
  const draws = new Draws(Math.imul(seed, 0x9e3779b1) ^ 0x2545f491)
  const feature = draws.pick(features)
  const { scale = scaleDefault } = overrides
  const programs = draws.pick(scale.programs)
  const faultyMs = draws.pick(scale.faultyMs)
  const most = {
    seed,
    feature: overrides.feature ?? feature,
    size: draws.pick(scale.sizes),
    programs,
    electionTimeoutMs: draws.pick([500, 1000]),
    clusterFromMs: draws.happens(0.2) ? draws.between(1, scale.lateMsMax) : 0,
    epochMs: Date.UTC(2026, 11, 20) + draws.below(86_400_000),
    yieldEveryOps: draws.pick([0, 0, 50, 500]),
    faultyMs
  }
  const faults = drawFaults(draws, { faultyMs, programs, scale, of: overrides.kinds ?? kinds })
  const { keep } = overrides
  return { ...most, faults: keep === undefined ? faults : faults.filter(({ number }) => keep.includes(number)) }
}

/** Returns true if a plan has a fault of one of these kinds. */
export const has = ({ faults }: Plan, ...wanted: ReadonlyArray<Kind>): boolean =>
  faults.some(({ fault }) => wanted.includes(fault._tag))

/** Returns a text such as "Late of p2, ratio 0.5, delayMsMax 500". */
export const inWords = ({ _tag, ...fields }: Fault): string => {
  const others = Object.entries(fields).flatMap(([name, value]) => name === "place" ? [] : `${name} ${value}`)
  return ["place" in fields ? `${_tag} of p${fields.place}` : _tag, ...others].join(", ")
}

export const describe = ({ fault, fromMs, number, toMs }: Planned): string =>
  `${String(number).padStart(4)} ${String(fromMs).padStart(7)} to ${String(toMs).padStart(7)} ms  ${inWords(fault)}`
