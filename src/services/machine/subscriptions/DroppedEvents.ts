/** Lets a program state that the switch to its next version may drop the stored events. */
import { propertiesOf } from "../../../support/Properties.ts"

/** The symbol is in the global registry, because a program may load two copies of this module. */
const key = Symbol.for("titan/DroppedEvents")

/**
 * Pass this as the function `event` of an upgrade to drop the events that the servers keep.
 * Subscribers that have not read them fail with `Compacted`. Your own function `event` may also
 * call it for a single event. That drops this event, the other events of its log entry, and all
 * earlier ones.
 *
 * **Example** (The third argument of `upgrade`)
 *
 * ```ts
 * import { StateMachine } from "titan-raft"
 *
 * const conversions = { event: StateMachine.dropEvents }
 * ```
 *
 * @category converting
 * @since 0.6.0
 */
export const dropEvents = (): never => {
  throw Object.assign(new Error("dropEvents works only in an upgrade; write event: dropEvents"), { [key]: true })
}

export const isDrop = (thrown: unknown): boolean => key in propertiesOf(thrown)
