/** Refuses the entries that only a leader may write for a machine, if a client sends them. */
import { kindOf } from "../../machine/encoding/OwnEntryKinds.ts"
import * as Reply from "../../machine/encoding/Reply.ts"
import type { HostedMachines } from "../../machine/interface/NodeHooks.ts"
import type { Source } from "./OwnEntries.ts"

/** A machine without a clock, or without versions, gets such bytes as an ordinary command. */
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
