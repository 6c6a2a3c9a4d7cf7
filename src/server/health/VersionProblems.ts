/** The problems of upgrades that wait or fail, a part of `Problems.ts`. */

export const problems = {
  upgradesHeld: {
    severity: "warn",
    check: "versions",
    topic: "versions",
    text: "upgrades are held by {servers}, so new feature levels, machines and versions of machines wait",
    advice: "to make a deployment final, restart {servers} without --hold-upgrades (docs/operations/change.md#upgrade)"
  },
  switchWaits: {
    severity: "warn",
    check: "versions",
    topic: "versions",
    text: "the switch of {machine} to version {value} waits for {servers}",
    advice: "the old version runs meanwhile: start {servers} with the new program, or roll the others back"
  },
  beginningWaits: {
    severity: "warn",
    check: "versions",
    topic: "versions",
    text: "{machine} cannot begin at version {value}, which is missing on {servers}",
    advice: "the other servers lack the old version, so its commands are refused: start every server with a program "
      + "that has both versions, joined by upgrade"
  },
  versionUnnumbered: {
    severity: "warn",
    check: "versions",
    topic: "versions",
    text: "version {value} of {machine} does not state its number",
    advice:
      "add \"version: {value}\" to its definition. Otherwise the numbers shift when an earlier version leaves the program, and a conversion is skipped"
  },
  switchFailed: {
    severity: "warn",
    check: "versions",
    topic: "versions",
    text: "{machine} cannot switch to version {value}{detail}",
    advice: "the old version goes on, and the leader tries again: correct the cause, or roll back"
  },
  conversionTight: {
    severity: "warn",
    check: "limits",
    topic: "limits",
    threshold: 80,
    text: "converting the state of {machine} to a next version would need {value} % of the free heap of {servers}",
    advice: "above 100 %, a release with a function state is called off: remove data, or restart the servers one by "
      + "one with a higher --max-old-space-size"
  }
} as const
