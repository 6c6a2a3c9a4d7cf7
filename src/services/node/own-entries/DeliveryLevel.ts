/**
 * Refuses commands with an idempotency key, and the entries that manage event consumers, until the
 * cluster has the feature level for them. A server of an earlier release would not understand them.
 */
import { firstLevel } from "../../../support/Features.ts"
import * as ConsumerEntries from "../../machine/encoding/ConsumerEntries.ts"
import { isKeyed } from "../../machine/encoding/KeyEntries.ts"
import { voided } from "../../machine/encoding/TimeEntries.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import type { FeatureLevels } from "../cluster/FeatureLevels.ts"
import type { NodeBase } from "../NodePart.ts"
import type { Source } from "./OwnEntries.ts"

const latest = Math.max(firstLevel.idempotencyKeys, firstLevel.consumers)

export const make = ({ machine, now }: NodeBase, levels: FeatureLevels): Source => {
  const { find, requestIn } = hostedBy(machine)
  const patiently = levels.patience(now)
  const levelFor = (bytes: Uint8Array): number => {
    if (find(bytes)?.machine.nodeHooks?.delivery === undefined) return 0
    const command = requestIn(bytes)
    return isKeyed(command) ? firstLevel.idempotencyKeys : ConsumerEntries.isMarked(command) ? firstLevel.consumers : 0
  }
  return {
    entriesDue: () => [],
    tooNew: (state, bytes) =>
      levels.titanLevel(state) >= latest
        ? undefined
        : patiently(state, levels.refusalOfTitanLevel(state, levelFor(bytes))),
    // A session's command that is refused here still goes through the log, where its session finds
    // out whether an earlier attempt was applied. Append a placeholder instead of its bytes. The
    // feature level may rise before the entry is appended, and servers would then apply the refused
    // command.
    voided: (bytes) => levelFor(bytes) === 0 ? bytes : find(bytes)?.addressed(voided) ?? bytes
  }
}
