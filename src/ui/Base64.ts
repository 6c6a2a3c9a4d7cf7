declare global {
  interface Uint8ArrayConstructor {
    /**
     * `Uint8Array.fromBase64` exists only in recent browsers. It is much faster for large values.
     */
    readonly fromBase64?: (base64: string) => Uint8Array<ArrayBuffer>
  }
}

export const decodeBase64 = (base64: string): Uint8Array<ArrayBuffer> => {
  if (Uint8Array.fromBase64 !== undefined) return Uint8Array.fromBase64(base64)
  const text = atob(base64)
  const bytes = new Uint8Array(text.length)
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i)
  return bytes
}
