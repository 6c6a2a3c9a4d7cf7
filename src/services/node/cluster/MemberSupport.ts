/**
 * Decides whether all members support something new: a feature level, a machine, a command's field,
 * a machine's version or an event consumer. If some members don't, it names them, and gives advice
 * for the operator.
 */
import type { NodeId } from "../../../domain/NodeId.ts"
import type { Announcing } from "./LevelExchange.ts"
import { adviceOnHold } from "./UpgradeHold.ts"

export interface Question<A> {
  readonly members: Iterable<NodeId>
  /** The latest announcement of each connected server, and this server's own. */
  readonly announced: ReadonlyMap<NodeId, A>
  /**
   * Returns true if the member supports the new feature. `announcement` is `undefined` if the
   * member is not connected.
   */
  readonly supports: (announcement: A | undefined, id: NodeId) => boolean
  /** The members with the setting `holdUpgrades`, which blocks anything new (`UpgradeHold.ts`). */
  readonly holders: ReadonlyArray<NodeId>
}

export interface Obstacle {
  readonly lacking: ReadonlyArray<NodeId>
  /** All members that stand in the way: those in `lacking`, and those that hold upgrades. */
  readonly servers: ReadonlyArray<NodeId>
  readonly advice: string
}

const withoutNotes = "from which messages arrive but no feature level (a Transport without supportedLevels and " +
  "supportedMachines must deliver the field note of messages)"

/**
 * Returns the members that block the new feature, with advice. Returns `undefined` if all members
 * support the feature, and none holds upgrades.
 */
export const findObstacle = <A>(
  { exchange }: Pick<Announcing, "exchange">,
  { announced, holders, members, supports }: Question<A>
): Obstacle | undefined => {
  const lacking = [...members].filter((id) => !supports(announced.get(id), id))
  if (lacking.length + holders.length === 0) return undefined
  const absent = lacking.filter((id) => !announced.has(id))
  const silent = lacking.filter((id) => exchange?.isSilent(id) === true)
  const earlier = lacking.filter((id) => announced.has(id) && !silent.includes(id))
  const advice = [
    ...(earlier.length === 0 ? [] : [`upgrade ${earlier.join(" ")}`]),
    ...(silent.length === 0 ? [] : [`upgrade ${silent.join(" ")}, ${withoutNotes}`]),
    ...(absent.length === 0 ? [] : [`connect ${absent.join(" ")}, which this leader can't reach`]),
    ...(holders.length === 0 ? [] : [adviceOnHold(holders)])
  ].join(", and ")
  return { lacking, servers: [...new Set([...lacking, ...holders])], advice }
}
