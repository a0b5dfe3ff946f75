/** Parses and validates the value of a setting. */

import { type BaseUnit, baseUnitOfSetting, describeUnits, parseQuantity } from '../../../protocol/config/quantity.js';
import { adviseQuotes, splitPeers } from '../../../protocol/config/setting-text.js';
import { ALL_SETTINGS, SETTINGS, type SettingDeclaration } from '../../../protocol/config/settings.js';
import { LIMITS } from '../../../protocol/limits.js';
import { isAddress } from '../../../protocol/platform/address.js';
import { ZONE_PATTERN, ZONE_RULE } from '../../../protocol/schema/primitives/replication.js';
import { NODE_ID_PATTERN, NODE_ID_RULE } from '../../../protocol/schema/services/cluster.js';
import { splitList } from '../../../protocol/util/comma-list.js';
import { ownValue } from '../../../protocol/util/records.js';

/** A parsed but not yet validated setting value, or an Error that describes the expected syntax. */
export type ParsedSetting = unknown;

const CLUSTER_NAME = /^[^#\p{Cc}]{1,64}$/u;
const BOOLEAN_VALUES: Readonly<Record<string, boolean>> = {
  '': true,
  true: true,
  yes: true,
  1: true,
  false: false,
  no: false,
  0: false,
};

/** Parses a flag or variable value; undefined selects the default. `source` names the origin in error messages. */
export function parseSetting(setting: SettingDeclaration, input: string | undefined, source: string): ParsedSetting {
  const text = input ?? (setting.default === undefined ? undefined : String(setting.default));
  if (text === undefined) return undefined;
  const parseError = (message: string) => new Error(source === '' ? message : `${source}: ${message}`);
  switch (setting.kind) {
    case 'number': {
      const unit = unitOfSetting(setting);
      if (unit === null) return /^\d+$/.test(text) ? Number(text) : parseError('expected an integer');
      return parseQuantity(text, unit) ?? parseError(`expected an integer${formatUnitHint(setting)}`);
    }
    case 'yes':
      return ownValue(BOOLEAN_VALUES, text) ?? parseError('expected true or false');
    case 'addresses':
      return text === '' ? [] : splitList(text);
    case 'peers': {
      const peers = new Map<string, string>();
      for (const pair of text === '' ? [] : splitPeers(text)) {
        const separator = pair.indexOf('=');
        if (separator < 1) return parseError('expected name=host:port pairs, separated by commas');
        const name = pair.slice(0, separator);
        if (peers.has(name)) return parseError(`${name} is listed twice`);
        peers.set(name, pair.slice(separator + 1));
      }
      return peers;
    }
    default:
      return text;
  }
}

/** Returns an error message, or null if the value is valid. An error in a map entry also has the entry's key. */
export function validateSetting(
  setting: SettingDeclaration,
  value: unknown,
): string | { key: string; message: string } | null {
  const { kind, min = 0, max = Number.MAX_SAFE_INTEGER } = setting;
  if (value === undefined) return 'is required';
  if (value === '' && setting.default === '') return null;
  switch (kind) {
    case 'number':
      if (Number.isInteger(value) && Number(value) >= min && Number(value) <= max) return null;
      return `must be an integer from ${min} to ${max}${formatUnitHint(setting)}`;
    case 'yes':
      return typeof value === 'boolean' ? null : 'must be true or false';
    case 'address':
      return validateAddress(value);
    case 'addresses':
      if (!Array.isArray(value) || value.length > LIMITS.members_max)
        return `must be a list of at most ${LIMITS.members_max} host:port addresses`;
      return value.map(validateAddress).find((problem) => problem !== null) ?? null;
    case 'peers':
      if (!(value instanceof Map)) return 'must be a map with one "name: host:port" entry per node';
      for (const [name, address] of value) {
        const problem = NODE_ID_PATTERN.test(String(name)) ? validateAddress(address) : `must be ${NODE_ID_RULE}`;
        if (problem !== null) return { key: name, message: problem };
      }
      return null;
    default:
      return validateText(setting, value);
  }
}

function unitOfSetting(setting: SettingDeclaration): BaseUnit | null {
  const [name = ''] = ALL_SETTINGS.find(([, candidate]) => candidate === setting) ?? [];
  return baseUnitOfSetting(name);
}

function formatUnitHint(setting: SettingDeclaration): string {
  const { min = 0, max = Number.MAX_SAFE_INTEGER } = setting;
  const unit = unitOfSetting(setting);
  return unit === null ? '' : `, or ${describeUnits(unit, min, max)}`;
}

function validateAddress(value: unknown): string | null {
  const isValid = typeof value === 'string' && value.length <= LIMITS.address_length_max && isAddress(value);
  return isValid ? null : 'must be host:port';
}

function validateText(setting: SettingDeclaration, value: unknown): string | null {
  if (typeof value !== 'string' || value === '')
    return `must be a non-empty string${setting.choices === undefined ? adviseQuotes(value) : ''}`;
  if (setting.choices?.includes(value) === false) return `must be one of ${setting.choices.join(', ')}`;
  if (setting === SETTINGS.id && !NODE_ID_PATTERN.test(value)) return `must be ${NODE_ID_RULE}`;
  if (setting === SETTINGS.zone && !ZONE_PATTERN.test(value)) return `must be ${ZONE_RULE}`;
  if (setting === SETTINGS.cluster && !CLUSTER_NAME.test(value)) return 'must be 1 to 64 characters, without #';
  return null;
}
