/** Finds the log entry version that an argument needs, from the `since` of its fields at any depth. */
import { type Field, fitsShape } from '../../encoding/fields.js';

type VersionedField = Field<unknown> & { readonly since?: number };

/** True if some value of the field needs an entry version above `version`. */
export function hasNewerPart({ shape, since = 0 }: VersionedField, version: number): boolean {
  if (since > version) return true;
  switch (shape?.kind) {
    case 'orNull':
      return hasNewerPart(shape.field, version);
    case 'list':
      return hasNewerPart(shape.item, version);
    case 'tuple':
    case 'either':
      return shape.items.some((item) => hasNewerPart(item, version));
    default:
      return false;
  }
}

/** Returns the highest `since` of the fields that `value` uses, or 0. `value` must have passed the field's `check`. */
export function versionOfValue({ shape, since = 0 }: VersionedField, value: unknown): number {
  const values = value as readonly unknown[];
  switch (shape?.kind) {
    case 'orNull':
      return value === null ? since : Math.max(since, versionOfValue(shape.field, value));
    case 'list':
      return values.reduce<number>((newest, item) => Math.max(newest, versionOfValue(shape.item, item)), since);
    case 'tuple':
      return shape.items.reduce((newest, item, i) => Math.max(newest, versionOfValue(item, values[i])), since);
    case 'either':
      return Math.max(
        since,
        versionOfValue(shape.items.find((item) => fitsShape(item, value)) as Field<unknown>, value),
      );
    default:
      return since;
  }
}
