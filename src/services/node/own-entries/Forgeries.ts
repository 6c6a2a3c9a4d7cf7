/** Refuses the entries that only a leader may write for a machine, if a client sends them. */
import * as KeyEntries from "../../machine/encoding/KeyEntries.ts"
import * as Reply from "../../machine/encoding/Reply.ts"
import * as TimeEntries from "../../machine/encoding/TimeEntries.ts"
import * as VersionEntries from "../../machine/encoding/VersionEntries.ts"
import type { HostedMachines } from "../../machine/interface/NodeHooks.ts"
import type { Source } from "./OwnEntries.ts"

/** A machine without a clock, or without versions, gets such bytes as an ordinary command. */
export const refusingForgeries = ({ find, requestIn }: HostedMachines): Source => ({
  entriesDue: () => [],
  refusalOf: (bytes) => {
    const hooks = find(bytes)?.machine.nodeHooks
    const hasClock = hooks?.clocks?.[0] !== undefined
    const hasVersions = hooks?.versions !== undefined
    if (!hasClock && !hasVersions) return undefined
    const command = requestIn(bytes)
    const isForged = (hasClock && TimeEntries.isMarked(command)) ||
      (hasVersions && (VersionEntries.isMarked(command) || KeyEntries.isAging(command)))
    return isForged ? Reply.unreadable : undefined
  }
})
