/** The option names of file calls. */
import {
  CALL_KEYS,
  callOptionNames,
  EXPIRY_ALIASES,
  IF_VERSION,
  type KeysOf,
  OptionNames,
  valueOrOmit,
} from '../session/option-names.js';
import type { PutOptions, TransferOptions } from './types.js';

const TRANSFER_KEYS: KeysOf<TransferOptions> = { onProgress: true, ...CALL_KEYS };
/** `AppendOptions` omits `contentType` and `metadata`, but `append` accepts them at run time. */
const APPEND_KEYS: KeysOf<Omit<PutOptions, 'ifVersion'>> = {
  copies: true,
  contentType: true,
  metadata: true,
  expire_ms: true,
  ...TRANSFER_KEYS,
};
const PUT_KEYS: KeysOf<PutOptions> = { ifVersion: IF_VERSION, ...APPEND_KEYS };
const CONDITIONAL_KEYS = { ifVersion: IF_VERSION, ...CALL_KEYS } as const;

const VERSION = valueOrOmit('a version number', 'for the latest version');

const CONDITION_ALIASES = { version: 'ifVersion', ifMatch: 'ifVersion' };
const CREATE_ALIASES = {
  ...CONDITION_ALIASES,
  create: 'ifVersion: 0',
  overwrite: 'ifVersion: 0',
  ifNoneMatch: 'ifVersion: 0',
  ifNotExists: 'ifVersion: 0',
};

export const FILE_OPTIONS = {
  put: new OptionNames('files.put', PUT_KEYS, {
    ...CREATE_ALIASES,
    ...EXPIRY_ALIASES,
    mimeType: 'contentType',
    meta: 'metadata',
  }),
  append: new OptionNames('files.append', APPEND_KEYS, { ...EXPIRY_ALIASES, ifVersion: 'put()' }),
  get: new OptionNames('files.get', { version: VERSION, start: true, end: true, ...TRANSFER_KEYS }),
  stat: new OptionNames('files.stat', { version: VERSION, ...CALL_KEYS }),
  list: new OptionNames('files.list', { after: true, removed: true, ...CALL_KEYS }),
  remove: new OptionNames('files.remove', { purge: true, ...CONDITIONAL_KEYS }, CONDITION_ALIASES).narrowedBy(
    'list() to select the files',
  ),
  move: new OptionNames(
    'files.move',
    { expire_ms: true, ...CONDITIONAL_KEYS },
    { ...CREATE_ALIASES, ...EXPIRY_ALIASES },
  ),
  versions: callOptionNames('files.versions'),
  revert: callOptionNames('files.revert'),
};
