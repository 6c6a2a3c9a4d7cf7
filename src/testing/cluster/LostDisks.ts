/** Gives a removed node of a test cluster an empty disk, so that it can join again under its id. */
import * as Effect from "effect/Effect"
import * as Configuration from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import * as StorageMemory from "../../layers/storage/StorageMemory.ts"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import type { Figure3 } from "../rules/Figure3.ts"
import type { Nodes } from "./Nodes.ts"
import type { Program } from "./Program.ts"

interface Parts extends Pick<Program, "deleteFiles"> {
  readonly nodes: Nodes
  readonly figure3: Figure3
  readonly disks: Map<NodeId, StorageMemory.Disk>
  readonly hasOwnStorage: boolean
}

const problemOf = (
  { figure3, hasOwnStorage }: Parts,
  id: NodeId,
  configuration: Configuration.Configuration
): string | undefined => {
  if (hasOwnStorage) return "the test cluster can't empty your own storage; add a spare node instead"
  if (Configuration.isMember(configuration, id)) {
    return `a configuration that lists ${id} makes it one of the first members; list only the other nodes`
  }
  return figure3.mayBeMember(id)
    ? `${id} is a member, or is being added, so acknowledged writes could be lost; remove it first`
    : undefined
}

export const loseDisk = (
  parts: Parts,
  id: NodeId,
  configuration: Configuration.Configuration = Configuration.unknown
): Effect.Effect<void, SettingsError> =>
  Effect.suspend(() => {
    const { deleteFiles, disks, figure3, nodes } = parts
    const { clusterId, nodeId } = nodes.of(disks, id).identity
    const problem = problemOf(parts, id, configuration)
    if (problem !== undefined) return Effect.fail(new SettingsError({ message: `loseDisk: ${problem}` }))
    // Check everything again after the node has ended, since another fiber may have restarted it.
    if (!nodes.isDown(id)) return Effect.andThen(nodes.end(id), loseDisk(parts, id, configuration))
    figure3.lostDisk(id)
    disks.set(id, StorageMemory.makeDisk({ clusterId, nodeId }))
    deleteFiles?.(id)
    nodes.beginnings.set(id, configuration)
    return Effect.void
  })
