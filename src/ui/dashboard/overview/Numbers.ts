/** Formats numbers for people. */

const grouped = new Intl.NumberFormat("en")
const short = new Intl.NumberFormat("en", { maximumFractionDigits: 1 })

/** Example: "12,345". */
export const count = (value: number): string => grouped.format(Math.round(value))

/** Example: "0.4", "12", "1,235". */
export const figure = (value: number): string => value < 10 ? short.format(value) : count(value)

/**
 * Returns the last digits of a term or an index, because those of a real cluster begin with the
 * same long number. Example: "…083" for 122780083.
 */
export const tail = (value: number): string => value < 100_000 ? String(value) : `…${String(value).slice(-3)}`

/** The color of a term; `base.css` has the same number of colors. */
export const termColor = (term: number): string => `var(--term-${term % 6})`
