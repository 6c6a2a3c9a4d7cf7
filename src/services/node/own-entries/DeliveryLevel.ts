/** Refuses idempotency keys and new consumers until every member can take part in them. */
import type { LeaderState } from "../../../domain/NodeState.ts"
import { firstLevel } from "../../../support/Features.ts"
import { eventsName } from "../../machine/compatibility/AnnouncedLayouts.ts"
import * as ConsumerEntries from "../../machine/encoding/ConsumerEntries.ts"
import { isKeyed } from "../../machine/encoding/KeyEntries.ts"
import * as Reply from "../../machine/encoding/Reply.ts"
import { voided } from "../../machine/encoding/TimeEntries.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import type { FeatureLevels } from "../cluster/FeatureLevels.ts"
import { isSettled } from "../cluster/Leadership.ts"
import type { NodeBase } from "../NodePart.ts"
import type { Source, TooNew } from "./OwnEntries.ts"

const latest = Math.max(firstLevel.idempotencyKeys, firstLevel.consumers)

export const make = ({ machine, now, transport }: NodeBase, levels: FeatureLevels): Source => {
  const { all, find, requestIn } = hostedBy(machine)
  const hasEvents = all.some(({ machine: { nodeHooks } }) =>
    nodeHooks?.versionSchemas?.all.some(({ schemas }) => schemas.event !== undefined)
  )
  const patiently = levels.patience(now)
  const levelFor = (bytes: Uint8Array): number => {
    if (find(bytes)?.machine.nodeHooks?.delivery === undefined) return 0
    const command = requestIn(bytes)
    return isKeyed(command) ? firstLevel.idempotencyKeys : ConsumerEntries.isMarked(command) ? firstLevel.consumers : 0
  }
  /** A member without the schema of events keeps none, and would lack them as the next leader. */
  const refusalOfNew = (state: LeaderState, bytes: Uint8Array): TooNew => {
    const hosted = find(bytes)
    const { delivery, versions } = hosted?.machine.nodeHooks ?? {}
    const entry = delivery && ConsumerEntries.decode(requestIn(bytes))
    if (hosted === undefined || entry?._tag !== "Open" || delivery?.consumers.has(entry.name)) return undefined
    if (!isSettled(state)) return "Soon"
    const name = eventsName(hosted.name, versions?.running() ?? 1)
    const announced = transport.supportedMachines()
    const servers = [...state.role.progress.keys()].filter((id) => id !== state.id && !announced.get(id)?.[name])
    if (servers.length === 0) return undefined
    const message = `a new consumer begins once every member has the machine's events: ${levels.adviceFor(servers, [])}`
    return Reply.tooNew({ message, servers })
  }
  return {
    entriesDue: () => [],
    tooNew: (state, bytes) => {
      if (levels.titanLevel(state) >= latest) return hasEvents ? refusalOfNew(state, bytes) : undefined
      return patiently(state, levels.refusalOfTitanLevel(state, levelFor(bytes)))
    },
    // The level may rise before the entry is appended.
    voided: (bytes) => levelFor(bytes) === 0 ? bytes : find(bytes)?.addressed(voided) ?? bytes
  }
}
