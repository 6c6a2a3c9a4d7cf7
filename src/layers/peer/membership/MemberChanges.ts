/**
 * Updates the disk ids that this server remembers for its peers (`PeerDisks.ts`) when its log adds
 * or removes members.
 */
import * as Effect from "effect/Effect"
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { NodeView } from "../../../services/Transport.ts"
import { additions, hasJoined, isJoining } from "./DiskReports.ts"
import type { PeerDisks } from "./PeerDisks.ts"

/**
 * A change of configuration: `before` is the previous one, `next` the one in force, and `committed`
 * the latest committed one.
 */
interface Changed {
  readonly before: Configuration.Configuration
  readonly next: Configuration.Configuration
  readonly committed: Configuration.Configuration
  /** The servers that, according to the log, were members all the way from `before` to `next`. */
  readonly stayed: ReadonlyArray<NodeId>
}

/**
 * Returns true if the id `one` still stands for the same server after a change. It doesn't once a
 * removal of the id is committed, even if the id was added again afterwards. A member that the log
 * shows to have stayed is the same server, even at a new address. If the log doesn't show the
 * changes in between, a new address means that the id was removed and added again.
 */
const isSameServer = (one: NodeId, { before, committed, next, stayed }: Changed): boolean => {
  if (stayed.includes(one)) return true
  const address = before.addresses.get(one)
  const latest = next.addresses.get(one)
  if (address !== undefined && latest !== undefined && address !== latest) return false
  const wasThere = Configuration.isUnknown(before) || Configuration.isMember(before, one)
  return Configuration.isMember(committed, one) || (wasThere && Configuration.isMember(next, one))
}

export class MemberChanges {
  readonly #id: NodeId
  readonly #disks: PeerDisks
  readonly #onGap: () => void
  /** The node's state at the previous change. */
  #seen: NodeView | undefined

  /** `onGap` is called when a snapshot has replaced entries that may have changed the members. */
  constructor(id: NodeId, disks: PeerDisks, onGap: () => void) {
    this.#id = id
    this.#disks = disks
    this.#onGap = onGap
  }

  /**
   * Remembers the node's state after a change of configuration that the transport ignores, so that
   * the next `record` compares with this state.
   */
  skip(view: NodeView | undefined): void {
    this.#seen = view
  }

  /** Records a change of members. Returns an effect that writes the updated list of known disks. */
  record(changed: Changed, view: NodeView | undefined): Effect.Effect<void> {
    const disks = this.#disks
    const before = this.#seen ?? view
    this.#seen = view
    if (view === undefined || before === undefined) {
      return Effect.ignore(disks.forget((one) => isSameServer(one, changed)))
    }
    const { configurations, snapshotIndex } = view
    if (configurations.along[0].index > before.configurations.latestIndex) {
      disks.doubt(before.configurations.latestIndex)
      if (!isJoining(this.#id, before)) this.#onGap()
    }
    // A server that catches up may have learned an id's new disk before its log reaches the entry
    // that removed the id's former server. That old removal must not make it forget the new disk.
    const isKept = (one: NodeId): boolean =>
      isSameServer(one, changed) || disks.sinceOf(one) > configurations.latestIndex
    const joined = hasJoined(this.#id, before, view) ? disks.join(snapshotIndex) : Effect.void
    const added = additions(before.configurations, configurations)
    return Effect.andThen(Effect.ignore(disks.forget(isKept, added)), Effect.ignore(joined))
  }
}
