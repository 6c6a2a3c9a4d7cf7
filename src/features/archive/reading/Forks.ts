/**
 * Keeps a restore from mixing the objects of two clusters. A *history*, which is a cluster's folder
 * in the archive, *forks* if a second cluster runs on copies of the first one's data directories,
 * and both upload to it. The objects that fit one cluster's log form a *side* (`Sides.ts`).
 *
 * The location `HISTORY@SIDE` is a view of the folder without the objects of the other sides, so
 * the rest of a restore sees an ordinary history.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../../domain/Entry.ts"
import { type Archive, ArchiveError, type Listed } from "../Archive.ts"
import * as LogObject from "../formats/LogObject.ts"
import * as ObjectNames from "../formats/ObjectNames.ts"
import * as Proof from "../formats/Proof.ts"
import * as ArchiveMemory from "../places/ArchiveMemory.ts"
import * as Histories from "./Histories.ts"
import { formatTime, type Listing } from "./Periods.ts"
import { locationOf } from "./RestorePlan.ts"
import * as Sides from "./Sides.ts"

const sidesIn = (archive: Archive["Service"], { bases, logs }: Listing) => Sides.of(archive, [...bases, ...logs])

const idOf = ({ tip }: Sides.Side): string => Proof.toText(tip.proof.after)

const outside = (side: Sides.Side, all: ReadonlyArray<Sides.Side>): ReadonlyArray<Sides.Proven> =>
  all.flatMap(({ objects }) => [...objects].filter((one) => !side.objects.has(one)))

export interface Fork {
  /** The last index before the fork. Up to this index, all sides have the same objects. */
  readonly commonIndex: LogIndex
  /** A message for the operator that lists the sides to choose from. */
  readonly message: string
}

export const find = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  listing: Listing
): Effect.fn.Return<Fork | undefined, ArchiveError> {
  const sides = yield* sidesIn(archive, listing)
  if (sides.length < 2) return undefined
  const commonIndex = sides.flatMap((side) => outside(side, sides))
    .reduce((lowest, one) => Math.min(lowest, ("index" in one ? one.index : one.first) - 1), Infinity)
  const location = locationOf(archive.location, listing.history)
  const lines = sides.map((side) => {
    const time = formatTime("index" in side.tip ? side.tip.timeMs : side.tip.latestMs)
    return `\n  ${location}@${idOf(side)}: up to ${time} (revision ${ObjectNames.endOf(side.tip)})`
  })
  const message = `${location} forks after revision ${commonIndex}, because a cluster and a copy of its ` +
    "directories have both written to it. Their later writes are in histories with -fork- in the name. " +
    `For this history, use one of these locations instead:${lines.join("")}`
  return { commonIndex, message }
})

/** Splits `LOCATION@SIDE`. */
export const parse = (given: string): { readonly location: string; readonly side: string | undefined } => {
  const [, location = given, side] = /^(.+)@([0-9a-f]{12})\/?$/.exec(given) ?? []
  return { location, side }
}

/** Returns a view of the folder of one history, with only the side that has the hash `id`. */
export const side = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  id: string
): Effect.fn.Return<Archive["Service"], ArchiveError> {
  const sides = yield* sidesIn(archive, yield* Histories.list(archive, ""))
  // Look for the hash in all objects of a side, because the side may have got newer objects since
  // its id was shown to the operator.
  const [chosen, another] = sides.filter(({ objects }) =>
    [...objects].some(({ proof }) => Proof.toText(proof.after) === id)
  )
  if (chosen === undefined || another !== undefined) {
    const message = `${archive.location} has no side ${id}. Leave out @${id} to see the choices`
    return yield* new ArchiveError({ reason: "NotRestorable", message })
  }
  const hidden = new Set(outside(chosen, sides).map(({ name }) => name))
  // Also hide the objects after the end of the chosen side. They may have been uploaded since the
  // folder was listed, so `hidden` can lack them.
  const isShown = ({ name }: Listed): boolean => !hidden.has(name) && !isLater(name, chosen)
  const memory = ArchiveMemory.make()
  const { shared } = chosen
  const cut = shared &&
    (yield* LogObject.put(memory, "", LogObject.upTo(yield* LogObject.get(archive, shared.log), shared.last)))
  const list = (folder: string, after = ""): Stream.Stream<Listed, ArchiveError> =>
    Stream.suspend(() => {
      const waiting = cut !== undefined && folder === "log" && cut.name > after ? [cut] : []
      return archive.list(folder, after || undefined).pipe(
        Stream.map((one) => cut !== undefined && one.name > cut.name ? [...waiting.splice(0), one] : [one]),
        Stream.flattenIterable,
        Stream.filter(isShown)
      )
    })
  return {
    ...archive,
    location: `${archive.location}@${id}`,
    list,
    get: (name) => (name === cut?.name ? memory : archive).get(name)
  }
})

const isLater = (name: string, { tip }: Sides.Side): boolean =>
  Number(/^(?:log|base)\/(\d{15})-/.exec(name)?.[1] ?? 0) > ObjectNames.endOf(tip)

/**
 * Checks that each log of a replay begins with the hash at which the previous object ended, so that
 * the replay never switches from one side of a fork to another.
 */
export class Seams {
  readonly #location: string
  #proof: Pick<Proof.Proof, "chain" | "after"> | undefined

  constructor(location: string, base: ObjectNames.Base) {
    this.#location = location
    this.#proof = base.proof
  }

  /** Checks the next log. The replay takes the entries of `log` from `first` on. */
  pass(log: ObjectNames.LogPart, content: LogObject.Content, first: LogIndex): Effect.Effect<void, ArchiveError> {
    const previous = this.#proof
    this.#proof = log.proof
    if (previous === undefined || previous.chain !== log.proof?.chain) return Effect.void
    if (Proof.add(log.proof.before, Proof.sum(content.batches, 0, first - 1)) === previous.after) return Effect.void
    const message = `${this.#location}/${log.name} doesn't continue the entries before it, because a copy of the ` +
      `cluster has written to this history. Use --at-revision ${first - 1}, or another history`
    return Effect.fail(new ArchiveError({ reason: "NotRestorable", message }))
  }
}
