/**
 * The problems of users' state machines whose state doesn't fit its schema or can't be stored, a
 * part of `Problems.ts`.
 */

export const problems = {
  stateUnfit: {
    severity: "warn",
    check: "snapshots",
    topic: "strain",
    text: "the state of {machine} on {servers} does not fit its schema{detail}",
    advice: "nothing is lost; correct the value by a command, and take snapshots before you fix the handler"
  },
  stateUnstorable: {
    severity: "fail",
    check: "snapshots",
    topic: "strain",
    text: "the state of {machine} on {servers} cannot be stored{detail}",
    advice:
      "remove the value by a command, and take snapshots before you fix the handler; if the log is full, first restart all servers with higher --log-entries-max and --log-bytes-max"
  }
} as const
