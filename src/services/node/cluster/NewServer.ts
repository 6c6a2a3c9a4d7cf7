/**
 * Starts a server whose log is empty. As long as such a server has neither voted nor stored
 * anything, it uses the list of voters in its current options, not a stored one. An operator can
 * thus correct a wrong list by a restart. If the transport may still find an existing cluster
 * (`Transport.isNew`), the server waits for the result of that search.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Configuration from "../../../domain/Configuration.ts"
import type { Event } from "../../../domain/Event.ts"
import * as NodeState from "../../../domain/NodeState.ts"
import * as Snapshot from "../../../domain/Snapshot.ts"
import type { NodeTransport } from "../../adapters/NodeTransport.ts"
import type { Recovered, Storage, StorageError } from "../../Storage.ts"
import type { NodeView } from "../../Transport.ts"

/** Returns whether this server has neither voted nor stored anything. */
export const isPristine = ({ entries, hardState, prev, snapshot }: Recovered): boolean =>
  hardState.term === 0 && hardState.votedFor === undefined && entries.length === 0 && prev.index === 0 &&
  snapshot.last.index === 0

/**
 * Returns the state that was read from the disk, with the configuration to start with. If the
 * server has neither voted nor stored anything, `given` replaces the stored configuration.
 */
export const corrected = (
  { begin }: Pick<Storage["Service"], "begin">,
  recovered: Recovered,
  given: Configuration.Configuration
): Recovered =>
  begin === undefined || !isPristine(recovered)
    ? recovered
    : { ...recovered, configuration: given, snapshot: Snapshot.none(given) }

export interface NewServer {
  /**
   * Stores `configuration` as the server's first one. Once it is durable, the core gets the event
   * `Begins`, which starts the server.
   */
  readonly begins: (configuration: Configuration.Configuration) => void
  readonly loops: ReadonlyArray<Effect.Effect<never, StorageError>>
}

/**
 * Builds the loop that stores a new server's configuration and then starts the server with it.
 * `stored` is the first configuration in the storage. `onAmongOthers` runs before each start with a
 * configuration. It lets the server prepare for other members, which may run another version of the
 * program.
 */
export const make = Effect.fnUntraced(function*(
  storage: Pick<Storage["Service"], "begin">,
  stored: Configuration.Configuration,
  onAmongOthers: Effect.Effect<void>,
  offer: (event: Event) => void
) {
  const found = yield* Queue.unbounded<Configuration.Configuration>()
  let durable = stored
  const next = Effect.gen(function*() {
    const configuration = yield* Queue.take(found)
    yield* onAmongOthers
    if (storage.begin !== undefined && !Configuration.isSame(durable, configuration)) {
      yield* storage.begin(configuration)
      durable = configuration
    }
    offer({ _tag: "Begins", configuration })
  })
  return {
    begins: (configuration) => void Queue.offerUnsafe(found, configuration),
    loops: [Effect.forever(next, { disableYield: true })]
  } satisfies NewServer
})

const viewOf = (state: NodeState.NodeState): NodeView => ({
  configurations: state.configuration,
  snapshotIndex: state.snapshot.last.index,
  commitIndex: state.commitIndex,
  lastIndex: state.log.lastIndex,
  leaderId: NodeState.knownLeader(state)
})

/**
 * Tells the transport who the members are. A new server may first have to find out which cluster it
 * belongs to.
 */
export const introduce = Effect.fnUntraced(function*(
  storage: Pick<Storage["Service"], "begin">,
  transport: Pick<NodeTransport, "isNew" | "reconfigure" | "useView">,
  current: () => NodeState.NodeState,
  first: Configuration.Configuration,
  offer: (event: Event) => void
): Effect.fn.Return<void, StorageError> {
  transport.useView(() => viewOf(current()))
  const state = current()
  const { latest } = state.configuration
  const isEmpty = state.log.lastIndex === 0 && !Configuration.isUnknown(latest)
  yield* transport.reconfigure(latest, NodeState.committedConfiguration(state).configuration, [], isEmpty)
  if (transport.isNew()) offer({ _tag: "AwaitBeginning" })
  else if (state.log.lastIndex === 0 && !Configuration.isSame(latest, first)) {
    yield* storage.begin?.(latest) ?? Effect.void
  }
})
