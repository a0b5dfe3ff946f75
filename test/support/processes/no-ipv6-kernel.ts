/** Preloaded into a process, makes IPv6 sockets fail as on a kernel with `ipv6.disable=1`, which no namespace offers. */
import { constants } from 'node:os';

const { TCP } = Reflect.get(process, 'binding')('tcp_wrap');
for (const method of ['bind6', 'connect6']) TCP.prototype[method] = () => -constants.errno.EAFNOSUPPORT;
