/**
 * Refuses a client's command that has the bytes of an entry that only a leader may write. A client
 * could otherwise set a machine's time, or switch its version.
 */
import { kindOf } from "../../machine/encoding/OwnEntryKinds.ts"
import * as Reply from "../../machine/encoding/Reply.ts"
import type { HostedMachines } from "../../machine/interface/NodeHooks.ts"
import type { Source } from "./OwnEntries.ts"

/**
 * Returns a `Source` that writes no entries of its own, and only refuses forged ones. It guards
 * only the machines that use such entries. A machine without a clock takes the bytes of a time
 * entry for an ordinary command. A machine without versions does the same with the bytes of a
 * version entry.
 */
export const refusingForgeries = ({ find, requestIn }: HostedMachines): Source => ({
  entriesDue: () => [],
  refusalOf: (bytes) => {
    const hooks = find(bytes)?.machine.nodeHooks
    const hasClock = hooks?.clocks?.[0] !== undefined
    const hasVersions = hooks?.versions !== undefined
    const kind = hasClock || hasVersions ? kindOf(requestIn(bytes)) : undefined
    const isForged = kind?.writer === "leader" && (kind.hook === "clocks" ? hasClock : hasVersions)
    return isForged ? Reply.unreadable : undefined
  }
})
