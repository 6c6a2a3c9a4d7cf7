/**
 * Replays a cluster's snapshot and log for one of the users' state machines, and skips the data and
 * commands of all others.
 */
import * as Effect from "effect/Effect"
import * as DropEntries from "../../services/machine/encoding/DropEntries.ts"
import * as NamedRequests from "../../services/machine/encoding/NamedRequests.ts"
import * as Reply from "../../services/machine/encoding/Reply.ts"
import type { Service } from "../../services/machine/interface/MachineService.ts"
import * as NamedContent from "../../services/named-machines/NamedContent.ts"
import { NamedMachine } from "../../services/named-machines/NamedMachine.ts"
import { levelMax } from "../../support/Features.ts"

const noStore = Effect.succeed(Reply.unreadable)

/**
 * Returns a stand-in for a server's whole state machine, which consists of the key-value store and
 * the named machines. The stand-in runs only the machine `name`. It adds the name of every machine
 * that the log creates to `names`, and takes `name` out again if the log drops that machine.
 */
export const besideStore = (name: string, machine: Service, names: Set<string>): Service => {
  const part = new NamedMachine(name, machine)
  return {
    apply: Effect.fnUntraced(function*(entries) {
      const replies: Array<Uint8Array> = []
      for (const { command: bytes, index, term } of entries) {
        if (NamedRequests.isOpening(bytes)) {
          const opening = NamedRequests.decodeOpening(bytes)
          names.add(opening.name)
          if (opening.name === name) part.open(opening, index)
        }
        if (part.isOpen() && DropEntries.machineIn(bytes) === name) part.close(index)
        if (part.isDropped) names.delete(name)
        const command = part.commandIn(bytes)
        const [reply = Reply.unreadable] = command ? yield* part.apply([{ index, term, command }], () => noStore) : []
        replies.push(reply)
      }
      return replies
    }),
    query: () => noStore,
    snapshot: Effect.die(new Error("a replay takes no snapshot")),
    restore: (content) =>
      NamedContent.read(content, {
        begin: (heads) => heads.forEach((head) => names.add(head.name)),
        store: () => Effect.void,
        machine: (head, own) => head.name === name ? part.restore(head, own) : Effect.void
      }),
    levels: {
      supported: levelMax,
      neededFor: () => 0,
      onLevel: (level, index) => machine.nodeHooks?.onTitanLevel?.(level, index)
    }
  }
}
