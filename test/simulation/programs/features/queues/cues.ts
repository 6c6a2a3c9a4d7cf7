/** The moments of a queue at which a long outage does the most harm. */
export const cues = { end: "an attempt ends", flow: "a flow is being added" } as const
