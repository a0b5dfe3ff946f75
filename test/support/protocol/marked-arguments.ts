/** Builds arguments from an operation's declaration, in which each text and binary parameter has its own marker. */
import { createHash } from 'node:crypto';
import { encode } from '../../../protocol/encoding/codec.js';
import type { Field } from '../../../protocol/encoding/fields.js';
import type { RandomChoices } from '../../differential/random-choices.js';
import { shapeOf } from '../../differential/value-generator.js';

/** Markers are hexadecimal and have 16 characters, so that they also fit an upload's ID and a short hash. */
export const MARKER_PREFIX = 'c0ffee';
const MARKER_PATTERN = new RegExp(`${MARKER_PREFIX}[0-9a-f]{10}`, 'g');
const HASH_BYTES_MAX = 32;

export interface Parameter {
  /** The operation, and the names or positions that lead to the parameter, such as `queue.add/0/0/body`. */
  readonly path: string;
  readonly isBinary: boolean;
}

const parameterByMarker = new Map<string, Parameter>();

export function markerOf(path: string, isBinary = false): string {
  const marker = MARKER_PREFIX + createHash('sha256').update(path).digest('hex').slice(0, 10);
  parameterByMarker.set(marker, { path, isBinary });
  return marker;
}

/** The usual value of a text parameter. Names that one command uses together must share a tag. */
export const textOf = (path: string): string => `${markerOf(path)}{tag}`;

/** Returns the parameters whose markers are in `bytes`. */
export function findMarkers(bytes: Buffer): Parameter[] {
  const markers = new Set(bytes.toString('latin1').match(MARKER_PATTERN));
  return [...markers].flatMap((marker) => parameterByMarker.get(marker) ?? []);
}

function listChildren(field: Field<unknown>, path: string): [Field<unknown>, string][] {
  const shape = shapeOf(field);
  if (shape.kind === 'orNull') return [[shape.field, path]];
  if (shape.kind === 'list') return [[shape.item, path]];
  if (shape.kind === 'either') return shape.items.map((item) => [item, path]);
  if (shape.kind !== 'tuple') return [];
  const first = shape.items[0] && shapeOf(shape.items[0]);
  const pairName = first?.kind === 'oneOf' && first.choices.length === 1 ? first.choices[0] : undefined;
  return shape.items.map((item, i) => [item, `${path}/${pairName ?? item.bound?.name ?? i}`]);
}

/** Returns the paths of the text and binary parameters in `field`, which is at `path`. */
export function listParameters(field: Field<unknown>, path: string): string[] {
  if (['text', 'bytes', 'any'].includes(shapeOf(field).kind)) return [path];
  return [...new Set(listChildren(field, path).flatMap((child) => listParameters(...child)))];
}

export interface Variation {
  /** The parameter that the argument must have, even if it is optional. */
  readonly target: string;
  /** The values of integers, by their declared names. */
  readonly numbers: Readonly<Record<string, number>>;
  /** Chooses the other values, and the optional parts. Without it, the argument is as short as possible. */
  readonly random: RandomChoices | undefined;
}

export function buildArgument(field: Field<unknown>, path: string, variation: Variation): unknown {
  const { target, numbers, random } = variation;
  const [shape, { bound }] = [shapeOf(field), field];
  const children = listChildren(field, path);
  const build = ([child, childPath]: [Field<unknown>, string]) => buildArgument(child, childPath, variation);
  const required = children.filter((child) => listParameters(...child).includes(target));
  const buildOptional = () => (required.length > 0 || random?.chance(0.4) ? children.map(build) : []);
  switch (shape.kind) {
    case 'integer': {
      const { min, max } = bound?.kind === 'range' ? bound : shape;
      return numbers[bound?.name ?? ''] ?? Math.min(max, Math.max(min, random?.pick([0, 1]) ?? 0));
    }
    case 'flag':
      return random?.chance(0.5) ?? false;
    case 'oneOf':
      return random?.pick(shape.choices) ?? shape.choices[0];
    case 'any':
    case 'text': {
      const [text, marker] = [textOf(path), markerOf(path)];
      // Some texts must be an ID or JSON, and some must be empty.
      const others = path === target ? [marker.repeat(2), `"${marker}"`] : [text, marker, ''];
      return random?.pick([text, ...others]) ?? text;
    }
    case 'bytes':
      return shape.max <= HASH_BYTES_MAX ? Buffer.alloc(shape.max, markerOf(path, true)) : encode(markerOf(path, true));
    case 'orNull':
      return buildOptional()[0] ?? null;
    case 'list':
      return buildOptional();
    case 'tuple':
      return children.map(build);
    case 'either': {
      const choices = required.length > 0 ? required : children;
      return build(random?.pick(choices) ?? (choices[0] as [Field<unknown>, string]));
    }
  }
}
