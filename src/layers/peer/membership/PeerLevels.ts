/**
 * The feature level that this server supports, and the one that its cluster uses. Servers announce
 * their highest level when they connect. A server that announces none supports level 0.
 *
 * A server that does not support the cluster's level could not read the log, so the members
 * exchange no Raft messages with it. If such a server is not a member yet, they still answer its
 * `Hello`, so that it learns that the cluster exists. The same holds for a server that supports
 * less than `levelMin`, because a leader raises the level that far without asking.
 */
import type { NodeId } from "../../../domain/NodeId.ts"
import type { Transport } from "../../../services/Transport.ts"
import { isTooOld, levelMin, levelMinAdvice, type LevelPlace, type PeerSupport } from "../../../support/Features.ts"
import * as PeerRpc from "../connections/PeerRpc.ts"

export const describeTooOld = (peer: NodeId): string =>
  `${peer} runs a release that doesn't support Titan's feature level ${levelMin}, so it can't be in one ` +
  `cluster with this release. ${levelMinAdvice}`

export class PeerLevels {
  #supported = 0
  #inForce = 0
  /** The feature level of each named state machine of this server. */
  #machines: Readonly<Record<string, number>> = {}
  #place: LevelPlace | undefined

  use(levels: Parameters<NonNullable<Transport["Service"]["useLevels"]>>[0]): void {
    const { inForce, machines = {}, place, supported } = levels
    this.#place = place
    this.#machines = machines
    this.#supported = supported
    this.#inForce = inForce
  }

  /** The highest level that this server supports. */
  get supported(): number {
    return this.#supported
  }

  /** The fields of a `Welcome` that announce the levels of this server and of its machines. */
  get welcome(): Pick<PeerRpc.Welcome, "level" | "machines"> {
    return { level: this.#supported, machines: this.#machines }
  }

  isTooLow(level: number | undefined): boolean {
    return (level ?? 0) < this.#inForce
  }

  /** Returns a refusal if this server must not talk to a `peer` that has answered its call. */
  problemWith(peer: NodeId, level = 0, machines?: PeerSupport["machines"]): PeerRpc.Refused | undefined {
    const message = this.#problem(peer, { level, machines })
    return message === undefined ? undefined : new PeerRpc.Refused({ reason: "Level", message })
  }

  /**
   * Returns a refusal for a calling member that supports too low a `level`. The refusal has the
   * reason `ProtocolVersion`, which every release knows.
   */
  refusalOf(peer: NodeId, level = 0): PeerRpc.Refused | undefined {
    const message = this.#problem(peer, { level })
    return message === undefined ? undefined : new PeerRpc.Refused({ reason: "ProtocolVersion", message })
  }

  #problem(peer: NodeId, support: PeerSupport): string | undefined {
    if (isTooOld(this.#place, support)) return describeTooOld(peer)
    if (!this.isTooLow(support.level)) return undefined
    return `${peer} supports feature level ${support.level}, and the cluster uses level ${this.#inForce}: ` +
      `start ${peer} with the version of the program that the other servers run`
  }
}
