/**
 * Gives the text of a failure a fixed size. Sessions keep results in the replicated state and evict
 * them by size, so the size must be the same on all servers. From feature level 2 on, the text is
 * therefore padded or cut to one size, which lets different versions word a failure differently.
 */

/** The size of the text in UTF-8. */
const textBytes = 640

/**
 * The number of characters that are kept at each end when a text is too long. Each takes at most 4
 * bytes.
 */
const endCharacters = 79

const encoder = new TextEncoder()

const shortened = (text: string): string => {
  const characters = Array.from(text)
  return `${characters.slice(0, endCharacters).join("")}…${characters.slice(-endCharacters).join("")}`
}

/**
 * Returns the text with exactly `textBytes` bytes: padded with spaces, and shortened in the middle
 * if it is too long.
 */
export const ofFixedSize = (text: string): string => {
  const { length } = encoder.encode(text)
  return length > textBytes ? ofFixedSize(shortened(text)) : text + " ".repeat(textBytes - length)
}
