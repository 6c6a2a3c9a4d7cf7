/**
 * The feature level that this server supports, and the one that its cluster uses. Servers announce
 * their highest level when they connect. A server that announces none supports level 0.
 *
 * A server that does not support the cluster's level could not read the log, so the members
 * exchange no Raft messages with it. If such a server is not a member yet, they still answer its
 * `Hello`, so that it learns that the cluster exists.
 */
import type { NodeId } from "../../../domain/NodeId.ts"
import type { Transport } from "../../../services/Transport.ts"
import * as PeerRpc from "../connections/PeerRpc.ts"

export class PeerLevels {
  #supported = 0
  #inForce = 0
  /** The feature level of each named state machine of this server. */
  #machines: Readonly<Record<string, number>> = {}

  use({ inForce, machines = {}, supported }: Parameters<NonNullable<Transport["Service"]["useLevels"]>>[0]): void {
    this.#machines = machines
    this.#supported = supported
    this.#inForce = inForce
  }

  /**
   * The `level` field for a `Hello` or a `Welcome`. It is omitted for level 0, so that the message
   * looks like one from an earlier version.
   */
  get announced(): { readonly level?: number } {
    return this.#supported === 0 ? {} : { level: this.#supported }
  }

  /**
   * The fields of a `Welcome` that announce the feature levels of this server and of its named
   * state machines.
   */
  get welcome(): Pick<PeerRpc.Welcome, "level" | "machines"> {
    return Object.keys(this.#machines).length === 0 ? this.announced : { ...this.announced, machines: this.#machines }
  }

  isTooLow(level: number | undefined): boolean {
    return (level ?? 0) < this.#inForce
  }

  /**
   * Returns a refusal if `peer` supports only a `level` below the cluster's. This server then must
   * not talk to it.
   */
  problemWith(peer: NodeId, level: number | undefined): PeerRpc.Refused | undefined {
    return this.isTooLow(level) ? new PeerRpc.Refused({ reason: "Level", message: this.#text(peer, level) }) : undefined
  }

  /**
   * Returns a refusal for a calling member that supports only a `level` below the cluster's. The
   * refusal has the reason `ProtocolVersion`, because earlier versions don't know the reason
   * `Level`.
   */
  refusalOf(peer: NodeId, level: number | undefined): PeerRpc.Refused | undefined {
    return this.isTooLow(level)
      ? new PeerRpc.Refused({ reason: "ProtocolVersion", message: this.#text(peer, level) })
      : undefined
  }

  #text(peer: NodeId, level: number | undefined): string {
    return `${peer} supports feature level ${level ?? 0}, and the cluster uses level ${this.#inForce}: ` +
      `start ${peer} with the version of the program that the other servers run`
  }
}
