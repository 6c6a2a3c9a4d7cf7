/** The problems that a membership change in progress can cause, a part of `Problems.ts`. */

export const problems = {
  joinWaits: {
    severity: "warn",
    check: "replication",
    topic: "behind",
    text: "{servers} waits to join",
    advice: "{reason}"
  },
  jointChange: {
    severity: "warn",
    check: "members",
    topic: "joint-change",
    text: "several members are being changed at once; these still vote: {servers}",
    advice: "keep them running until the change is complete"
  }
} as const
