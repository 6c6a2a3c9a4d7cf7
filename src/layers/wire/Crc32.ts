/** Computes the CRC-32 of joined byte strings from their own CRCs, without their bytes. */

/**
 * The CRC-32 polynomial. A CRC is the remainder of a division by it. In these 32-bit numbers, the
 * highest bit stands for x⁰.
 */
const modulus = 0xedb88320
const one = 2 ** 31

const multiply = (a: number, b: number): number => {
  let product = 0
  for (let bit = one, term = b; bit > 0; bit >>>= 1) {
    if ((a & bit) !== 0) product ^= term
    term = (term >>> 1) ^ ((term & 1) === 0 ? 0 : modulus)
  }
  return product >>> 0
}

/**
 * Returns a function that combines the CRCs of two strings. The second string has `length` bytes.
 * The function also works in reverse: given the first CRC and the combined one, it returns the
 * second CRC.
 */
export const joining = (length: number): (first: number, second: number) => number => {
  // Each further byte multiplies the first CRC by x⁸.
  let factor = one
  for (let left = length, square = one >>> 8; left > 0; left = Math.floor(left / 2)) {
    if (left % 2 === 1) factor = multiply(factor, square)
    square = multiply(square, square)
  }
  return (first, second) => (multiply(first, factor) ^ second) >>> 0
}
