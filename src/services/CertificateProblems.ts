/**
 * Tells from the reason of a failed call what is wrong with a server's certificate. The reasons
 * come from `layers/http/Tls.ts`. A new token or CA on the client doesn't help against these.
 */

/** The faults that an operator has to correct elsewhere than in the client's token and CA. */
export const faults = {
  expired: {
    pattern: /certificate is not trusted: it has expired/,
    text: "or its CA has expired",
    advice: "renew it (docs/how-to/tls.md). If that date can't have passed, check the clock of this machine"
  },
  early: {
    pattern: /certificate is not trusted: it is not valid yet/,
    text: "is not valid yet",
    advice: "check the clocks of this machine and of the one that issued it, or wait until it is valid"
  },
  otherHost: {
    pattern: /certificate is for another host/,
    text: "is for another host",
    advice: "use a URL with a host that the certificate names, or issue one for the host of this URL"
  }
} as const

/** Returns the cause and the advice for a client that every server refuses, or that trusts none. */
export const describeRefusals = (reasons: ReadonlyArray<string>): string => {
  const fault = Object.values(faults).find(({ pattern }) => reasons.some((reason) => pattern.test(reason)))
  const isAboutClient = reasons.some((reason) => /token|refuses clients|not from a CA/.test(reason))
  return fault === undefined || isAboutClient
    ? "no server accepts this client, or none can be trusted; check its token and its CA"
    : `no server can be trusted, because its certificate ${fault.text}; ${fault.advice}`
}
