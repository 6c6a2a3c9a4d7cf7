/**
 * Refuses the commands of a machine whose event consumer is too far behind, because the events that
 * wait for it would fill the memory. The leader decides this before a command enters the log.
 * Servers may differ in which events they still keep, so a decision in `apply` could give them
 * different states.
 */
import { DiskFull } from "../../errors/RaftErrors.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import { byteSize } from "../../text/Wording.ts"
import type { NodeBase } from "../NodePart.ts"

const refusal = (machine: string, consumer: string, bytesMax: number): DiskFull =>
  new DiskFull({
    isStoreFull: true,
    detail: `the consumer ${consumer} of the ${`machine ${machine}`.trim()} is ${byteSize(bytesMax)} of events `
      + "behind. Repair its handler, whose error titan status shows, or raise --backlog-bytes-max (backlogBytesMax). "
      + `To give up its events, run: titan machine drop-consumer ${`${machine} ${consumer}`.trim()}`
  })

export const make = (
  { machine, options: { backlogBytesMax } }: Pick<NodeBase, "machine" | "options">
): (command: Uint8Array) => DiskFull | undefined => {
  const all = hostedBy(machine).all.flatMap(({ commandIn, machine: { nodeHooks }, name }) =>
    nodeHooks?.delivery === undefined ? [] : [{ ...nodeHooks.delivery, commandIn, name }]
  )
  return (bytes) => {
    for (const { commandIn, consumers, name, needsNoRoom } of all) {
      const consumer = consumers.findFull(backlogBytesMax)
      if (consumer === undefined) continue
      const command = commandIn(bytes)
      if (command !== undefined && !needsNoRoom(command)) return refusal(name, consumer, backlogBytesMax)
    }
    return undefined
  }
}
