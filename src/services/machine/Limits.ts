/** The limits of users' machines. Those of timers also decide what servers compute from the log. */

/** The most timers of a machine. */
export const timersMax = 500_000

/** The most bytes of their names and commands together. */
export const timerBytesMax = 128 << 20

/** The most timers that one entry fires, so that other work goes on after an outage. */
export const firedTimersMax = 200
