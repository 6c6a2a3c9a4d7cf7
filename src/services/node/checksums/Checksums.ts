/**
 * The checksums of the results and states of users' machines, and the *note*: the record on disk
 * that stores them. The next start compares its replay of the log with the note.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { jsonBytes } from "../../machine/encoding/JsonBytes.ts"
import { comparable, type ReplayHashing, type StateHashing } from "../../machine/interface/StateHashing.ts"
import { type Copy, digestOf, type Hashed } from "../comparisons/StateHashes.ts"

/**
 * One checksum for each machine. Two are compared only if they have the same `layout`, because a
 * compatible change of a schema may give the same data another checksum.
 */
const Checksums = Schema.Array(Schema.Struct({ machine: Schema.String, layout: Schema.String, value: Schema.String }))
export type Checksums = typeof Checksums.Type

const Note = Schema.Struct({
  /**
   * Raise this number when a release computes other checksums for the same results or states. A
   * note of another format is ignored.
   */
  format: Schema.Literal(1),
  engine: Schema.String,
  /**
   * The versions of Effect and Node that computed the checksums. If a replay differs, its message
   * names them as a possible cause. Notes written by 0.5.0 lack this field.
   */
  runtime: Schema.optionalKey(Schema.String),
  /** The last entry that the checksums cover. This server has applied it, so it is committed. */
  last: Schema.Struct({ index: Schema.Int, term: Schema.Int }),
  /**
   * For each snapshot with which the next start may begin, the checksums of the results from that
   * snapshot up to `last`.
   */
  results: Schema.Array(Schema.Struct({ after: Schema.Int, checksums: Checksums })),
  /** The checksums of the states after entry `index`, which is `last` or an earlier entry. */
  states: Schema.Struct({ index: Schema.Int, checksums: Checksums })
})
export type Note = typeof Note.Type

export const notes = jsonBytes(Note)

export const noStates: Note["states"] = { index: 0, checksums: [] }

/**
 * Returns the major and minor version of V8. Checksums can depend on it, because a handler may
 * store the message of a built-in error, and those messages differ between versions.
 */
export const engine = (): string => process.versions.v8.split(".", 2).join(".")

const machinesOf = (hashing: StateHashing | undefined): ReadonlyArray<readonly [string, ReplayHashing]> =>
  [...comparable(hashing)].flatMap(([name, one]) => {
    const replay = one.replay?.()
    return replay === undefined ? [] : [[name, replay] as const]
  })

/**
 * The running checksums of the results at one index. Each machine and each version has its own,
 * which starts at 0 when that machine or version begins.
 */
export type Reading = ReadonlyMap<ReplayHashing["results"], number>

export const read = (hashing: StateHashing | undefined): Reading =>
  new Map(machinesOf(hashing).map(([, { results }]) => [results, results.value]))

export const resultsSince = (hashing: StateHashing | undefined, reading: Reading): Checksums =>
  machinesOf(hashing).map(([machine, { resultLayout, results }]) => ({
    machine,
    layout: digestOf(resultLayout),
    value: String((results.value - (reading.get(results) ?? 0)) >>> 0)
  }))

/** Copies the machines' states for hashing. It must run in the apply loop, between two commands. */
export const copyStates = (hashing: StateHashing | undefined): Effect.Effect<ReadonlyArray<Copy>> =>
  Effect.forEach(
    machinesOf(hashing),
    ([machine, { capture, stateLayout }]) =>
      Effect.map(capture, (exact) => ({ machine, version: stateLayout, exact, sorted: undefined }))
  )

export const ofStates = ({ hashes }: Hashed): Checksums =>
  hashes.map(({ exact, machine, version }) => ({ machine, layout: version, value: exact }))

/**
 * Returns the names of the machines whose checksums differ. A machine whose layout has changed is
 * left out, because its checksums would differ even for the same data.
 */
export const findDifferent = (noted: Checksums, found: Checksums): ReadonlyArray<string> =>
  noted.filter(({ layout, machine, value }) =>
    found.some((one) => one.machine === machine && one.layout === layout && one.value !== value)
  ).map(({ machine }) => machine)
