/** Reads S3's XML, in which no element contains another one of the same name. */

const entities: Readonly<Record<string, string>> = { amp: "&", lt: "<", gt: ">", quot: "\"", apos: "'" }

const unescape = (text: string): string =>
  text.replaceAll(/&(?:#(x[0-9a-fA-F]+|\d+)|(amp|lt|gt|quot|apos));/g, (whole, digits?: string, name?: string) => {
    if (name !== undefined) return entities[name] ?? whole
    const code = Number(`0${digits}`)
    return code <= 0x10ffff ? String.fromCodePoint(code) : whole
  })

export const escape = (text: string): string => text.replaceAll(/[&<>]/g, (one) => `&#${one.charCodeAt(0)};`)

/** Returns the XML inside each complete element with this name. */
export const all = (xml: string, name: string): ReadonlyArray<string> =>
  Array.from(xml.matchAll(new RegExp(`<${name}(?:\\s[^<>]*)?>(.*?)</${name}>`, "gs")), ([, inner = ""]) => inner)

/** Returns the text of the first element with this name. */
export const text = (xml: string, name: string): string | undefined => {
  const [inner] = all(xml, name)
  return inner === undefined ? undefined : unescape(inner)
}
