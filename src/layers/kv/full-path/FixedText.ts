/**
 * Gives the error message of a failed command a fixed size. Client sessions keep the results of
 * commands in the replicated state and evict them by size, so a result must have the same size on
 * all servers. From feature level 2 on, the message is therefore padded or cut to one size, which
 * lets different versions of Titan word a failure differently.
 */

/** The fixed size of the text, in bytes of UTF-8. */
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
