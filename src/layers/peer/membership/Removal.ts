/**
 * Tells a server that its cluster has removed it while it was down or cut off. It can't learn that
 * from its own log, because no leader sends it entries any more.
 *
 * A peer can report a committed index at which this server was not a member. That proves a removal
 * only if the index is beyond this server's latest configuration. Otherwise a server that was just
 * added would believe a lagging peer that has not seen the addition yet.
 */
import * as Effect from "effect/Effect"
import * as Configuration from "../../../domain/Configuration.ts"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { removedText } from "../../../services/text/RemovedServers.ts"
import type { NodeView } from "../../../services/Transport.ts"

/**
 * Returns the field `absentAt` for the answer to `caller`'s `Hello`: this server's commit index, if
 * both the committed and the latest configuration show that `caller` is not a member.
 */
export const absenceOf = (caller: NodeId, view: NodeView | undefined): { readonly absentAt?: LogIndex } => {
  if (view === undefined) return {}
  const { commitIndex, configurations } = view
  const committed = Configuration.at(configurations, commitIndex).configuration
  const mayBeMember = (one: Configuration.Configuration): boolean =>
    Configuration.isUnknown(one) || Configuration.isMember(one, caller)
  return mayBeMember(committed) || mayBeMember(configurations.latest) ? {} : { absentAt: commitIndex }
}

export class Removal {
  readonly #id: NodeId
  readonly #view: () => NodeView | undefined
  #latest: { readonly by: NodeId; readonly index: LogIndex } | undefined

  constructor(id: NodeId, view: () => NodeView | undefined) {
    this.#id = id
    this.#view = view
  }

  /**
   * Returns the peer whose report proves that this server was removed, if there is one. Returns
   * `undefined` while this server has a leader, which means that the cluster has added it again.
   * Also returns `undefined` if its log is empty, because it has then never been a member.
   */
  provedBy(): NodeId | undefined {
    const view = this.#view()
    if (view === undefined || view.leaderId !== undefined || view.lastIndex === 0) return undefined
    const { latest, latestIndex } = view.configurations
    const { by, index = 0 } = this.#latest ?? {}
    return index > latestIndex && Configuration.isMember(latest, this.#id) ? by : undefined
  }

  /**
   * Records a report of the peer `by` that this server was not a member at `index`. Logs a warning
   * when a report first proves the removal.
   */
  record(by: NodeId, index: LogIndex = 0): Effect.Effect<void> {
    return Effect.suspend(() => {
      if (index <= (this.#latest?.index ?? 0)) return Effect.void
      const wasKnown = this.provedBy() !== undefined
      this.#latest = { by, index }
      return wasKnown || this.provedBy() === undefined
        ? Effect.void
        : Effect.annotateLogs(Effect.logWarning(removedText(this.#id)), { node: this.#id, peer: by, index })
    })
  }
}
