/** Generates the text of a node's systemd unit. */
import { NODE_CONFIG_FILE } from '../../../protocol/config/settings.js';
import { NODE_EXIT } from '../config/exit-codes.js';
import { usageError } from '../startup/load-identity.js';

export interface UnitOptions {
  /** The absolute paths of Node.js and of Concord's main module. */
  readonly program: readonly string[];
  readonly user: string;
  readonly writableDirectories: readonly string[];
  readonly readableFiles?: readonly string[];
  readonly hasPrivilegedPort?: boolean;
}

/** systemd expands or rejects these characters, by rules that differ between settings and between its versions. */
const UNSAFE_CHARACTERS = /["'\\%$\p{Cc}]/u;
const HOME_DIRECTORIES = ['/home', '/root', '/run/user'];
const TEMP_DIRECTORIES = ['/tmp', '/var/tmp'];
/** Must match the second line of node/main.ts, because V8 rejects the node's code cache if the flags differ. */
const HEAP_FLAG = '--initial-old-space-size=64';

/** @throws ConcordError USAGE if a path cannot be written into a unit */
export function renderUnit({
  program,
  user,
  writableDirectories,
  readableFiles = [],
  hasPrivilegedPort = false,
}: UnitOptions): string {
  const paths = [...program, ...writableDirectories, ...readableFiles];
  const usesAny = (roots: readonly string[]) =>
    paths.some((path) => roots.some((root) => `${path}/`.startsWith(`${root}/`)));
  const [runtime, mainModule] = program.map((path) => quoteUnitPath(path));
  const capabilities = hasPrivilegedPort ? 'CAP_NET_BIND_SERVICE' : '';
  return `# Written by \`concord-node setup\`. Keep your own changes in a drop-in: systemctl edit concord-node
[Unit]
Description=Concord node
Wants=network-online.target
After=network-online.target
RequiresMountsFor=${writableDirectories.map((path) => quoteUnitPath(path)).join(' ')}
StartLimitIntervalSec=0

[Service]
User=${user}
Environment=UV_THREADPOOL_SIZE=8 MALLOC_ARENA_MAX=2
ExecStart=${runtime} ${HEAP_FLAG} ${mainModule} --config ${NODE_CONFIG_FILE}
# Reloads the certificate and reopens the log file.
ExecReload=/bin/kill -HUP $MAINPID
Restart=always
RestartSec=1
# A configuration error, and the node's removal from its cluster.
RestartPreventExitStatus=${NODE_EXIT.badConfig} ${NODE_EXIT.removed}
TimeoutStopSec=10
LimitNOFILE=65536

ProtectSystem=strict
# With "-", a missing directory is reported by the node, with instructions.
ReadWritePaths=${writableDirectories.map((path) => quoteUnitPath(path, '-')).join(' ')}
ProtectHome=${usesAny(HOME_DIRECTORIES) ? 'read-only' : 'yes'}
PrivateTmp=${usesAny(TEMP_DIRECTORIES) ? 'no' : 'yes'}
PrivateDevices=yes
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectProc=invisible
NoNewPrivileges=yes
CapabilityBoundingSet=${capabilities}
AmbientCapabilities=${capabilities}
LockPersonality=yes
RemoveIPC=yes
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
# AF_UNIX locks the data directory, and AF_NETLINK lists the machine's addresses.
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
SystemCallArchitectures=native
# V8 protects its generated code with memory protection keys. Its JIT rules out MemoryDenyWriteExecute.
SystemCallFilter=@system-service pkey_alloc pkey_free pkey_mprotect
SystemCallFilter=~@privileged
# Node.js probes for system calls and has fallbacks, so a filtered call must fail instead of killing the process.
SystemCallErrorNumber=EPERM

[Install]
WantedBy=multi-user.target
`;
}

function quoteUnitPath(path: string, prefix = ''): string {
  const [unsafe] = UNSAFE_CHARACTERS.exec(path) ?? [];
  if (unsafe !== undefined)
    throw usageError(
      `${JSON.stringify(path)} contains ${JSON.stringify(unsafe)}, which is special in a systemd unit: ` +
        'use a path without quotes, backslashes, %, $ and control characters',
    );
  return /\s/.test(path) ? `"${prefix}${path}"` : prefix + path;
}
