/** Formats numbers for people. */

const grouped = new Intl.NumberFormat("en")
const short = new Intl.NumberFormat("en", { maximumFractionDigits: 1 })

/** Example: "12,345". */
export const count = (value: number): string => grouped.format(Math.round(value))

/** Example: "0.4", "12", "1,235". */
export const figure = (value: number): string => value < 10 ? short.format(value) : count(value)

/**
 * Shortens a large term or index to its last digits, such as "…083" for 122780083. A cluster
 * derives its first term and index from the clock, so the leading digits rarely change.
 */
export const tail = (value: number): string => value < 100_000 ? String(value) : `…${String(value).slice(-3)}`

/** Returns the CSS color for a term. Terms cycle through the six colors that `base.css` defines. */
export const termColor = (term: number): string => `var(--term-${term % 6})`
