/**
 * The limits of users' machines. Changing one can change what servers compute from the same log.
 */
import { defaultOf } from "../options/MemoryLimits.ts"

/** The most timers of a machine. */
export const timersMax = 500_000

/** The most bytes that the names and commands of a machine's timers may have together. */
export const timerBytesMax = 128 << 20

/**
 * The most timers that one log entry fires, so that the timers that became due during an outage
 * don't hold up other work.
 */
export const firedTimersMax = 200

/** The most bytes of the events of one command. */
export const commandEventBytesMax = 1 << 20

/** The most bytes of past events that a machine keeps for subscribers that resume. */
export const historyBytesMax = 8 << 20

/**
 * When events leave the history (`historyBytesMax`) before a connected subscriber has read them,
 * the server keeps up to this many bytes of them for that subscriber.
 */
export const unreadBytesMax: number = defaultOf("unreadEventBytes")

/** The bytes that each event counts for on top of its encoded size, for its overhead in memory. */
export const eventOverheadBytes = 100

/**
 * The most digits of a bigint or a `BigDecimal` in a new request to a `Machine`, whether it arrives
 * as bytes or as JSON. Longer numbers would stall the server (`LongNumbers.ts`).
 */
export const payloadDigitsMax = 1000

/**
 * Like `payloadDigitsMax`, for typed machines that weren't defined with `Machine`. This limit is
 * higher, because such machines take no JSON requests, and their commands may contain RSA keys.
 */
export const requestDigitsMax = 5000

/**
 * The deepest nesting of a new command or query (`DeepValues.ts`). Encoding a value overflows
 * Node's default stack at about twice this depth.
 */
export const requestDepthMax = 1000

/**
 * The deepest nesting of a command's result, events and timers, from feature level 9. It leaves a
 * handler room to wrap the deepest request.
 */
export const outputDepthMax = 1200

/**
 * `layerRpc` warns of a payload with more values, because each takes a few microseconds of a
 * server's only thread. It can't refuse one, because apps send large lists by RPC.
 */
export const rpcValuesWarned = 500_000

/** The most bytes of an initial state, which goes into the log command that creates the machine. */
export const initialBytesMax = 1 << 20
