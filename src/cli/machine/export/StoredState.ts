/** Finds one machine's state in a snapshot, and tells whether later entries may have changed it. */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Entry } from "../../../domain/Entry.ts"
import * as NamedRequests from "../../../services/machine/encoding/NamedRequests.ts"
import { isBookkeeping } from "../../../services/machine/encoding/OwnEntryKinds.ts"
import * as ReducerContent from "../../../services/machine/encoding/ReducerContent.ts"
import type { SchemaLayout } from "../../../services/machine/encoding/SchemaLayout.ts"
import * as SchemaNotes from "../../../services/machine/encoding/SchemaNotes.ts"
import * as TimeEntries from "../../../services/machine/encoding/TimeEntries.ts"
import { commandsIn } from "../../../services/machine/interface/EntryCommand.ts"
import * as StoredLayouts from "../../../services/machine/versions/StoredLayouts.ts"
import * as NamedContent from "../../../services/named-machines/NamedContent.ts"
import { timeIn } from "../../../services/node/own-entries/BatchTimes.ts"
import * as SessionContent from "../../../services/snapshot-content/SessionContent.ts"
import { firstLevel } from "../../../support/Features.ts"

export interface State<E> {
  readonly version: number
  readonly layout: SchemaLayout | undefined
  /** True if the layout may come from a release before 0.8.0, which never sets `hasSecrets`. */
  readonly isEarly?: boolean
  /** The bytes that `StateContent.ts` has written. */
  readonly content: Stream.Stream<Uint8Array, E>
}

/** The state can be had only with the machine's code. Nothing has been written yet. */
export class NeedsProgram extends Data.TaggedError("NeedsProgram")<{ readonly problem: string }> {}

/**
 * Passes the state of the machine `name` to `use`, and reads the snapshot to its end. Without a
 * name, the machine runs alone. Returns `undefined` if the snapshot lacks the machine.
 */
export const read = Effect.fnUntraced(function*<A, E, E2, R>(
  snapshot: Stream.Stream<Uint8Array, E>,
  name: string | undefined,
  use: (state: State<E | E2>) => Effect.Effect<A, E | E2, R>
): Effect.fn.Return<A | undefined, E | E2, Exclude<R, Scope.Scope>> {
  const services = yield* Effect.context<Exclude<R, Scope.Scope>>()
  let result: A | undefined
  let isEarly = true
  const open = (content: Stream.Stream<Uint8Array, E | E2>, layout?: SchemaLayout): Effect.Effect<void, E | E2> =>
    Effect.gen(function*() {
      const stored = yield* ReducerContent.split(content)
      const { state, version } = stored
      result = yield* use({ version, isEarly, layout: layout ?? StoredLayouts.find(stored)?.state, content: state })
    }).pipe(Effect.scoped, Effect.provideContext(services))
  yield* SessionContent.read(snapshot, (whole, raised) => {
    isEarly = (raised?.level ?? 0) < firstLevel.storedLayouts
    return name === undefined ? open(whole) : NamedContent.read<E | E2>(whole, {
      begin: () => {},
      store: () => Effect.void,
      machine: (head, own) => head.name === name ? open(own, head.state) : Effect.void
    })
  })
  return result
})

/** Returns true if an entry may change the state. A time entry may, because it fires timers. */
export const mayChange = (entry: Entry, name: string | undefined): boolean =>
  timeIn(entry.payload) === undefined && commandsIn(entry).some(({ command }) => {
    const own = name === undefined ? command : NamedRequests.requestFor(name, command)
    if (own === undefined || SchemaNotes.declared(own) !== undefined) return false
    return TimeEntries.isMarked(own) || !isBookkeeping(own)
  })
