/** The zod schemas of the numeric node settings, for the local cluster's file and the `temp` of a batch. */
import * as z from 'zod';
import {
  findNumericConflicts,
  NUMERIC_SETTINGS,
  type NumericSettingName,
  type NumericSettings,
} from '../../protocol/config/numeric-settings.js';
import {
  type BaseUnit,
  baseUnitOfSetting,
  describeUnits,
  formatQuantity,
  parseQuantity,
} from '../../protocol/config/quantity.js';
import { SETTINGS } from '../../protocol/config/settings.js';

export function integerSchema(min: number, max: number, error = `expected an integer from ${min} to ${max}`) {
  return z.int({ error }).min(min, { error, abort: true }).max(max, { error, abort: true });
}

export function quantitySchema(unit: BaseUnit, min: number, max: number) {
  const error = `expected ${unit === 'ms' ? 'milliseconds' : 'bytes'}, ${min} to ${max}, or ${describeUnits(unit, min, max)}`;
  const parse = (value: unknown) => (typeof value === 'string' ? (parseQuantity(value, unit) ?? value) : value);
  return z.preprocess(parse, integerSchema(min, max, error));
}

/** One optional key for each setting. An object with these keys must be refined with `checkSettingConflicts`. */
export const SETTING_FIELDS = Object.fromEntries(
  [...NUMERIC_SETTINGS].map(([name, { min = 0, max = Number.MAX_SAFE_INTEGER }]) => {
    const unit = baseUnitOfSetting(name);
    const schema: z.ZodType<number> = unit === null ? integerSchema(min, max) : quantitySchema(unit, min, max);
    return [name, schema.nullish()];
  }),
) as Record<NumericSettingName, z.ZodOptional<z.ZodNullable<z.ZodType<number>>>>;

type SettingFields = { readonly [Name in NumericSettingName]?: number | null | undefined };

/** Returns the settings that have a value. A key without a value is null in YAML, and selects the node's default. */
export function pickSettings(fields: SettingFields): NumericSettings {
  return Object.fromEntries(
    Object.entries(fields).filter(([name, value]) => NUMERIC_SETTINGS.has(name) && value != null),
  );
}

/** Reports each conflict at a setting that the file has, with the defaults of the settings that it omits. */
export function checkSettingConflicts(fields: SettingFields, context: z.RefinementCtx): void {
  const settings = pickSettings(fields);
  for (const [names, rule] of findNumericConflicts(settings)) {
    const defaults = names
      .filter((name) => !(name in settings))
      .map((name) => `; ${name} is ${formatQuantity(SETTINGS[name].default, baseUnitOfSetting(name))} by default`);
    const path = names.filter((name) => name in settings).slice(0, 1);
    context.addIssue({ code: 'custom', path, message: rule + defaults.join('') });
  }
}
