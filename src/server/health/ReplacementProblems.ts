/**
 * The problems of a cluster that replaces silent voters by itself (`--keep-voters`), a part of
 * `Problems.ts`.
 */

export const problems = {
  replacementDue: {
    severity: "warn",
    check: "members",
    topic: "replacements",
    text: "{servers} is {fate} {when}, unless it {condition}",
    advice: "to keep it, {repair} before then. If it is gone for good, the leader needs no help{next}",
    alerts: ["TitanMemberSilent"]
  },
  noSpare: {
    severity: "warn",
    check: "members",
    topic: "replacements",
    text: "{servers} is due to be replaced {when}, but no spare is ready",
    advice: "{repair}, or {remedy}. It stays a voter until a spare has caught up",
    alerts: ["TitanNoSpare"]
  },
  keptVotersDiffer: {
    severity: "warn",
    check: "members",
    topic: "replacements",
    text: "the servers differ in the voters that they keep: {values}",
    advice:
      "give all servers the same --keep-voters and --replace-after. Only the leader's values count, and a leader without them makes every spare a voter"
  }
} as const
