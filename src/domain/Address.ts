/** Checks whether other servers can use an address. */

/**
 * The wildcard hosts, which mean "all addresses of this machine". They are spelled as `URL`
 * normalizes them.
 */
const unspecified: ReadonlySet<string | undefined> = new Set(["0.0.0.0", "[::]", "[::ffff:0:0]"])

/**
 * Returns why other servers cannot call this address, or `undefined` if they can. A server may
 * listen on a wildcard address, but other machines cannot call it there.
 */
export const addressProblem = (address: string): string | undefined => {
  if (!unspecified.has(URL.parse(address)?.hostname)) return undefined
  return `${address} is where a server may listen, but other servers cannot call it there: use the name or IP address at which they reach it, such as `
    + "http://10.0.0.1:7101"
}

/** Maximum number of characters in a server's address. */
export const addressCharactersMax = 2048
