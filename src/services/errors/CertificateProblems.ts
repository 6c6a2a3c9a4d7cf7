/**
 * Describes what is wrong with a server's certificate. A new token or CA on the client doesn't help
 * against these faults.
 */
import type { Explanation } from "./Obstacle.ts"

/** The faults of a server's certificate, each with advice on how to correct it. */
export const faults = {
  expired: {
    obstacle: "Expired",
    text: "or its CA has expired",
    advice:
      "renew it (docs/operations/deploy.md#renew). If that date can't have passed, check the clock of this machine"
  },
  early: {
    obstacle: "NotYetValid",
    text: "is not valid yet",
    advice: "check the clocks of this machine and of the one that issued it, or wait until it is valid"
  },
  otherHost: {
    obstacle: "OtherHost",
    text: "is for another host",
    advice: "use a URL with a host that the certificate names, or issue one for the host of this URL"
  }
} as const

/**
 * Returns an error text with advice, for the case that every server refuses the client, or that the
 * client trusts no server's certificate or release.
 */
export const describeRefusals = (failures: ReadonlyArray<Explanation>): string => {
  const found = new Set(failures.map(({ obstacle }) => obstacle))
  if (found.has("OldRelease")) {
    return "this client needs servers of Titan 0.7.0 or later, at feature level 9 or higher (docs/operations/change.md#upgrade)"
  }
  const fault = Object.values(faults).find(({ obstacle }) => found.has(obstacle))
  const isAboutClient = found.has("Refused") || found.has("OtherCa")
  return fault === undefined || isAboutClient
    ? "no server accepts this client, or none can be trusted; check its token and its CA"
    : `no server can be trusted, because its certificate ${fault.text}; ${fault.advice}`
}
