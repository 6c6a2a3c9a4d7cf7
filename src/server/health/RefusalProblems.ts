/** The problems of servers that others don't accept or can't reach, a part of `Problems.ts`. */
import { removedAdvice } from "../../services/text/RemovedServers.ts"

const ofServers = { severity: "warn", check: "servers", topic: "not-ready" } as const

export const problems = {
  refuseEachOther: {
    ...ofServers,
    text: "{pairs}{outlook}",
    advice:
      "stop no other server until you have removed the cause, or have put a new server in the place of the refused one (titan member replace). The refusal says: {reason}"
  },
  cutBetween: {
    ...ofServers,
    text: "{cuts}, although the leader reaches them{outlook}",
    advice:
      "stop no other server until you have repaired the network between them, because they can't vote for each other. Check the firewalls, and that each can resolve and open the other's URL"
  },
  removed: {
    ...ofServers,
    text: "{servers} was removed from its cluster while it was down or cut off",
    advice: `stop it; ${removedAdvice}`
  }
} as const
