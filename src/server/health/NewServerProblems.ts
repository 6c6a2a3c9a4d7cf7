/** The problems of servers that have no cluster yet, for the table in `Problems.ts`. */

export const problems = {
  notAdded: {
    severity: "warn",
    check: "servers",
    topic: "not-ready",
    text: "this server waits to be added to a cluster",
    advice: "add it with titan member add ID URL, or start it with --join"
  },
  notBegun: {
    severity: "fail",
    check: "servers",
    topic: "no-leader",
    text: "no leader{for}, because this new cluster waits for {servers}",
    advice: "start {servers}; a new cluster begins only when every voter of its list has answered"
  }
} as const
