/**
 * Compares two servers' programs for the same version of a machine, but only in the fields and
 * commands that both programs have. The types and schema checks of these fields decide which
 * commands succeed. So servers that differ in a type or a check would compute different states.
 */
import * as Version from "effect/Version"
import type { CheckPlaces } from "../encoding/CheckPlaces.ts"
import * as FixedWidths from "../encoding/FixedWidths.ts"
import { between, skippedMember } from "../encoding/SchemaChanges.ts"
import { behindWrapper, type SchemaLayout } from "../encoding/SchemaLayout.ts"
import type { Hosted } from "../interface/NodeHooks.ts"
import * as AnnouncedLayouts from "./AnnouncedLayouts.ts"

export type Comparison =
  | { readonly _tag: "Same" }
  /**
   * No comparison is possible: the other program lacks the version, or supports another number of
   * feature levels (the option `levels`), or one of the programs wraps `apply` and so may convert
   * commands.
   */
  | { readonly _tag: "Unknown" }
  /**
   * A type or check differs. `isCertain` is false if the cause may be an update of Effect, such as
   * a corrected pattern in a built-in check, and not an edit of the program.
   */
  | { readonly _tag: "Changed"; readonly change: string; readonly isCertain: boolean }

type Checks = ReadonlyArray<string>

const isOfNumbers = (check: string): boolean => /^is(Int|Finite)(\(|$)/.test(check)

const without = (checks: Checks, others: Checks): Checks => checks.filter((check) => !others.includes(check))

/**
 * Returns the checks that only `first` has, but ignores `isInt` and `isFinite` if either list has
 * `isInt`. A program may change `Int` to `Number`, because the leader refuses fractions until all
 * members accept them (`Agreement.ts`).
 */
const onlyIn = (first: Checks, second: Checks): Checks => {
  const hasWholeNumbers = [...first, ...second].some((check) => check.startsWith("isInt"))
  return without(first, second).filter((check) => !(hasWholeNumbers && isOfNumbers(check)))
}

const inWords = (checks: Checks): string => checks.join(" and ") || "no check"

/** Returns the bounds in the texts of checks, such as `minimum`, with their numbers. */
const boundsIn = (checks: Checks): ReadonlyMap<string, number> =>
  new Map(
    Array.from(
      checks.join().matchAll(/"(\w*(?:min|max)\w*)":(-?[\d.]+(?:e[-+]?\d+)?)/gi),
      ([, name = "", bound]) => [name, Number(bound)]
    )
  )

const hasStricterBound = (gone: Checks, added: Checks): boolean => {
  const before = boundsIn(gone)
  return [...boundsIn(added)].some(([name, bound]) => {
    const old = before.get(name) ?? bound
    return /min/i.test(name) ? bound > old : bound < old
  })
}

/**
 * Returns true if an edit adds a check or tightens a bound, which needs a new version of the
 * machine. For a looser check, a new feature level in the machine's option `levels` is enough,
 * because the newly valid commands are then refused until all servers support them. A stricter
 * check also affects values that are already stored: if a handler puts such a value into a result,
 * an event or a timer's command, only servers with that check would refuse it.
 */
const isStricter = (gone: Checks, added: Checks): boolean => gone.length === 0 || hasStricterBound(gone, added)

const isOfWidth = (gone: Checks, added: Checks): boolean => FixedWidths.hasRange({ checks: [...gone, ...added] })

const changedPlace = (
  theirs: CheckPlaces,
  own: CheckPlaces,
  counts: typeof isStricter = () => true
): string | undefined => {
  for (const [path, here] of Object.entries(own)) {
    const there = theirs[path] ?? here
    const gone = onlyIn(there, here)
    const added = onlyIn(here, there)
    if (gone.length + added.length === 0 || !counts(gone, added)) continue
    return `${path} has ${inWords(gone)} there, and ${inWords(added)} here`
  }
  return undefined
}

/**
 * Describes the first edited check that needs a new version of the machine. `furtherLevels` is the
 * number of `levels` that this program has beyond those of the other one.
 */
export const editedCheck = (theirs: CheckPlaces, own: CheckPlaces, furtherLevels: number): string | undefined =>
  furtherLevels < 0 ? undefined : changedPlace(theirs, own, furtherLevels > 0 ? isStricter : undefined)

/**
 * Returns the checks that `from` has and `to` lacks. If `to` also lacks a field or a command, it
 * returns none, because the missing checks may just be those of that field or command.
 */
const lacked = (from: SchemaLayout, to: SchemaLayout): Checks =>
  between(from, to, "command").lost !== undefined
    ? []
    : onlyIn(from.checks, to.checks).filter((check) => !check.startsWith("conversion") && check !== behindWrapper)

/**
 * Compares the schema checks with those of a server before 0.7.0. Such a server announces one list
 * of all its checks, without saying which field each belongs to.
 */
const changedList = (theirs: SchemaLayout, own: SchemaLayout): string | undefined => {
  const gone = lacked(theirs, own)
  const added = lacked(own, theirs)
  return gone.length + added.length === 0
    ? undefined
    : `a field of its commands has ${inWords([...new Set(gone)])} there, and ${inWords([...new Set(added)])} here`
}

const widthInWords = (widths: Checks = []): string => widths.join(" or ") || "no fixed width"

/** Describes the first of the `shared` places that has another fixed width in each program. */
const changedWidth = (theirs: CheckPlaces, own: CheckPlaces, shared: ReadonlyArray<string>): string | undefined => {
  const path = shared.find((one) => widthInWords(theirs[one]) !== widthInWords(own[one]))
  return path && `${path} has ${widthInWords(theirs[path])} there, and ${widthInWords(own[path])} here`
}

const misreading = (theirs: SchemaLayout, own: SchemaLayout, name = "command"): string | undefined =>
  between(theirs, own, name).misread ?? between(own, theirs, name).misread

/**
 * Describes a result whose type differs. Each server keeps the replies of sessions in its own
 * program's form, so after its next restart, a repeated call could get another value.
 */
const changedResult = (theirs: SchemaLayout, own: SchemaLayout): string | undefined =>
  // An optional field is a union, so another type shows as a member that each side lacks.
  misreading(theirs, own, "result") ?? (skippedMember(own, theirs, "result") && skippedMember(theirs, own, "result"))

/**
 * Returns true if the log proves that the other program is the edited one: its commands have other
 * types or checks than the log has recorded, and this program's don't. The log has no record of the
 * schemas of results and events, so it proves nothing about those.
 */
export const isOtherEdited = (hosted: Hosted, announcement: AnnouncedLayouts.Announcement): boolean => {
  const version = hosted.declarations?.version() ?? 1
  const declared = hosted.declarations?.applied()
  const own = AnnouncedLayouts.layoutOf(hosted, version)
  const other = own && AnnouncedLayouts.find(announcement, hosted.name, version, own)
  if (declared === undefined || own === undefined || other === undefined) return false
  const differs = (layout: SchemaLayout): boolean =>
    (misreading(declared, layout) ?? changedList(declared, layout)) !== undefined
  return differs(other.layout) && !differs(own)
}

/**
 * Compares this program's machine with the one that another server has announced. `levels` is the
 * length of that program's option `levels`.
 */
export const compare = (hosted: Hosted, announcement: AnnouncedLayouts.Announcement, levels: number): Comparison => {
  const { declarations, machine, name } = hosted
  const version = declarations?.version() ?? 1
  const own = AnnouncedLayouts.layoutOf(hosted, version)
  const other = own && AnnouncedLayouts.find(announcement, name, version, own)
  if (own === undefined || other === undefined) return { _tag: "Unknown" }
  if (other.isWrapped || AnnouncedLayouts.isWrapped(hosted)) return { _tag: "Unknown" }
  const misread = misreading(other.layout, own)
  if (misread !== undefined) return { _tag: "Changed", change: misread, isCertain: true }
  const checks = AnnouncedLayouts.findChecks(announcement, name, version)
  const places = AnnouncedLayouts.placesOf(hosted, version)
  const shared = Object.keys(places ?? {}).filter((path) => checks?.places[path] !== undefined)
  const width = checks?.widths && changedWidth(checks.widths, AnnouncedLayouts.widthsOf(hosted, version), shared)
  if (width !== undefined) return { _tag: "Changed", change: width, isCertain: true }
  const result = checks?.result && changedResult(checks.result, AnnouncedLayouts.resultOf(hosted, version))
  if (result !== undefined) return { _tag: "Changed", change: result, isCertain: true }
  const isCertain = checks === undefined || checks.effect === Version.getCurrentVersion()
  const furtherLevels = (machine.levels?.supported ?? 0) - levels
  if (furtherLevels !== 0) {
    const stricter = checks && places && editedCheck(checks.places, places, furtherLevels)
    return stricter === undefined ? { _tag: "Unknown" } : { _tag: "Changed", change: stricter, isCertain }
  }
  // A server that announces no widths shows them by their checks, whatever its version of Effect.
  const range = checks && places && changedPlace(checks.places, places, isOfWidth)
  if (range !== undefined) return { _tag: "Changed", change: range, isCertain: true }
  const change = checks && places ? changedPlace(checks.places, places) : changedList(other.layout, own)
  return change === undefined ? { _tag: "Same" } : { _tag: "Changed", change, isCertain }
}
