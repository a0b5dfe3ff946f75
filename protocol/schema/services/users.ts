/** Declares users and their permissions. A user authenticates with a secret, of which only the SHA-256 is stored. */

import { bytes, flag, list, named, oneOf, orNull, text, tuple, u32, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { clamped, opaqueBytes, ranged } from '../primitives/bounds.js';
import { limitedGauge } from '../primitives/metric.js';
import { param, params } from '../primitives/params.js';
import {
  formatPermissions,
  LEVEL_VERSIONS,
  OPERATE_ACCESS,
  PERMISSION_LEVELS,
  type Permission,
  RESOURCE_KINDS,
} from '../primitives/permissions.js';
import { formatMsFlag } from './command-format.js';
import { command, limit, read } from './service.js';

const limits = {
  users_max: limit(10_000, 'Users in a cluster.'),
  rights_max: limit(64, 'Permissions of one user.'),
  secrets_max: limit(2, 'Secrets of one user. Two secrets allow rotation without downtime.'),
  user_rows_max: limit(1000, 'Rows in one response to `user.list` or `user.page`.'),
  user_ttl_ms_max: limit(2 ** 52, 'Longest `ttl_ms` of a user. Leaves room to add the cluster time.'),
};

export const SECRET_HASH_BYTES = 32;

export const CA_ID_BYTES = 16;

const name = text(LIMITS.name_length_max);
const permission = tuple(
  named('level', oneOf(...PERMISSION_LEVELS)),
  named('kind', oneOf(...RESOURCE_KINDS, 'all', '')),
  named('names', text(LIMITS.name_length_max)),
);

export const PERMISSION_LIST = list(permission, limits.rights_max.value);

const USER_PAGE = params(
  param('after', name, 'the name after which to start'),
  param('most', clamped('most', u32, limits.user_rows_max.value), 'the page size'),
);
export const USER_ROW = params(
  param('name', named('name', name), 'the name of the user'),
  param('permissions', named('rights', PERMISSION_LIST), 'the permissions of the user'),
  param('secretCount', named('secrets', u32), 'the number of valid secrets'),
  param('left_ms', named('ms left, or 0', u53), 'the time until the user expires, or 0'),
);

const USER_ROWS = list(USER_ROW, limits.user_rows_max.value);

/** The CA ID of each secret of a user, newest first; nil if the CA was not recorded. */
export const SECRET_CA_IDS = list(orNull(bytes(CA_ID_BYTES)), limits.secrets_max.value);

export type PackedPermission = readonly [level: Permission['level'], kind: Permission['kind'], names: string];

export const packPermissions = (permissions: readonly Permission[]): PackedPermission[] =>
  permissions.map(({ level, kind, names }) => [level, kind, names]);
export const unpackPermissions = (packed: readonly PackedPermission[]): Permission[] =>
  packed.map(([level, kind, names]) => ({ level, kind, names }));

const NAME = param('name', name, 'the name of the user');
const secretHash = opaqueBytes('hash', SECRET_HASH_BYTES);
const lifetime = ranged('ttl_ms', u53, 0, limits.user_ttl_ms_max.value);

export const SET_USER_PARAMS = params(
  NAME,
  param('rights', orNull(PERMISSION_LIST), 'the permissions, or nil to leave them unchanged'),
  param('secrets', clamped('secrets', u32, limits.secrets_max.value), 'the number of existing secrets to keep'),
  param('hash', orNull(secretHash), 'the SHA-256 of a new secret, or nil', { default: null }),
  param('ttl_ms', lifetime, 'if above 0, the time until the user is removed', { default: 0 }),
);
export const ADD_SECRET_PARAMS = params(
  NAME,
  param('hash', secretHash, 'the SHA-256 of the new secret'),
  param('authority', opaqueBytes('authority', CA_ID_BYTES), 'the ID of the CA'),
  param('replaces', named('replaces', flag), 'keep the newest secret for a different CA instead, if there is one'),
  param('replaces_newer', flag, 'keep the oldest secret instead', { default: false, since: 11 }),
);

export const USER_SERVICE = {
  home: 'c',
  limits,
  metrics: {
    users: limitedGauge('users', ['group'], 'Users of the cluster, including unexpired invitations.'),
  },
  operations: {
    'user.set': command(128, {
      since: 3,
      needs: OPERATE_ACCESS,
      grows: true,
      argument: SET_USER_PARAMS,
      // A leader logs `backup` at any version, as released leaders do, and the state machine rejects it.
      argumentSince: ({ rights }) =>
        Math.max(0, ...(rights ?? []).map(([level]) => (level === 'backup' ? 0 : LEVEL_VERSIONS[level]))),
      result: tuple(named('rights', PERMISSION_LIST), named('secrets', u32)),
      description:
        'Creates or updates a user. A secret is the credential with which the user authenticates; the newest ones are kept.',
      text: ({ name, rights, hash, ttl_ms }) => {
        const permissionText = rights === null ? '' : ` ${formatPermissions(unpackPermissions(rights))}`;
        return `user ${name}${permissionText}${hash === null ? '' : ' with a new secret'}${formatMsFlag('expire', ttl_ms)}`;
      },
    }),
    'user.remove': command(129, {
      since: 3,
      needs: OPERATE_ACCESS,
      argument: params(NAME),
      result: named('name or null', orNull(name)),
      description:
        'Removes a user, closes their connections and ends their sessions. Result: the name, or nil if the user did not exist.',
      text: ({ name }) => `user ${name} remove`,
    }),
    'user.list': read(130, {
      since: 3,
      needs: OPERATE_ACCESS,
      argument: USER_PAGE,
      result: USER_ROWS,
      description:
        'Lists users and their permissions in name order, one page at a time. A page is shorter if its rows do not fit one response, so continue until a page is empty.',
      text: () => 'user.list',
    }),
    'user.page': read(131, {
      since: 4,
      needs: OPERATE_ACCESS,
      argument: USER_PAGE,
      result: tuple(USER_ROWS, named('more', flag)),
      description:
        'Lists users and their permissions, one page at a time. Result: `[rows as in user.list, whether more users follow]`.',
      text: () => 'user.page',
    }),
    'user.secret': command(166, {
      since: 4,
      needs: OPERATE_ACCESS,
      grows: true,
      argument: ADD_SECRET_PARAMS,
      result: tuple(named('rights', PERMISSION_LIST), named('secrets', u32)),
      description:
        'Adds a secret (a login credential) to a user, and records the certificate authority (CA) that the secret identifies. The user also keeps their newest previous secret.',
      text: ({ name }) => `user ${name} with a new secret`,
    }),
    'user.authorities': read(167, {
      since: 4,
      needs: OPERATE_ACCESS,
      argument: USER_PAGE,
      result: tuple(
        list(tuple(named('name', name), named('authorities', SECRET_CA_IDS)), limits.user_rows_max.value),
        named('more', flag),
      ),
      description:
        "Lists the certificate authority (CA) of each user's secrets (login credentials), one page of users at a time. Result: `[[[name, [CA ID...]]...], whether more users follow]`, with the newest secret first. The CA ID is nil for a secret that `user.set` added. The list is empty for an invitation, the temporary user with which a new node joins.",
      text: () => 'user.authorities',
    }),
  },
} as const;
