/** Reads the XML of S3's answers. */
import * as Xml from "effect/encoding/Xml"
import * as Option from "effect/Option"
import * as Result from "effect/Result"

export { children, type Element } from "effect/encoding/Xml"

/**
 * Returns the root element, or `undefined` if the body is not complete XML. S3 may send spaces
 * first, to keep the connection of a slow request open.
 */
export const parse = (body: string): Xml.Element | undefined => Result.getOrUndefined(Xml.parse(body.trimStart()))

/** Returns the text of the first child with this name. */
export const text = (parent: Xml.Element | undefined, name: string): string | undefined =>
  parent && Option.getOrUndefined(Option.map(Xml.child(parent, name), Xml.text))

export const escape = (text: string): string => text.replaceAll(/[&<>]/g, (one) => `&#${one.charCodeAt(0)};`)
