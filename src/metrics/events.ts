/**
 * Every event in the log of a replica, with its level. `info` is for normal operation and for changes by operators,
 * `warn` for events that an operator should look at. An event that is not declared here does not compile.
 */
export const EVENTS = {
  // Start and stop.
  settings: 'info',
  'doubtful configuration': 'warn',
  'open files limit': 'info',
  'open files limit allows fewer client connections': 'warn',
  'start refused': 'fatal',
  recovered: 'info',
  'start waits for space': 'warn',
  joining: 'info',
  'replica waits to be added': 'info',
  'segment size adopted': 'info',
  formed: 'info',
  draining: 'info',
  stopped: 'info',
  failed: 'error',
  'log lines lost': 'warn',

  // Leadership, members and peers.
  role: 'info',
  'leadership handed over': 'info',
  'leadership not handed over': 'warn',
  membership: 'info',
  'membership forced': 'warn',
  'other voters not noted': 'warn',
  'peer refused': 'warn',
  'peer not trusted': 'warn',
  'peer link refused': 'warn',
  'replica runs twice': 'warn',
  'recovered replica refused': 'warn',
  'append refused': 'warn',

  // The archive.
  'archive history begun': 'info',
  'archive diverged': 'warn',
  'archive fails': 'warn',
  'archive works again': 'info',
  'archive gap': 'error',
  'archive mended': 'warn',
  'archive incomplete': 'warn',
  'archive pruned': 'info',
  'archive not pruned': 'warn',
  'group resume': 'info',

  // A standby, and handovers between two sites.
  'standby follows': 'info',
  'standby waits': 'warn',
  'store probe failed': 'warn',
  'standby loads again': 'warn',
  'standby promoted': 'info',
  'standby rejoins': 'info',
  'group superseded': 'warn',
  'group reinstated': 'warn',
  'group claimed': 'warn',
  'handover cancelled': 'warn',
  'handovers unknown': 'warn',
  'promotion proved': 'warn',

  // Disk, damage and recovery from it.
  'disk stuck': 'warn',
  'disk space unknown': 'warn',
  'no space for derived files': 'warn',
  'derived files written again': 'info',
  'derived file damaged': 'warn',
  'damaged bytes read': 'warn',
  'log damaged': 'warn',
  'log repaired': 'info',
  'log end lost': 'warn',
  'log end restored': 'info',
  'log end not restored': 'warn',
  'repair waits for a good copy': 'warn',
  'logs differ': 'warn',
  'divergence not noted': 'warn',
  'snapshot damaged': 'warn',
  'snapshot repaired': 'info',
  'directory is a copy': 'warn',
  'vote floor waits': 'warn',
  'vote floor lifted': 'info',
  'vote floor lowered': 'info',
  'waits for a majority of the others': 'warn',
  'meta.json mended': 'warn',
  'directory not relied upon': 'warn',
  'directory set aside': 'warn',
  'former contents removed': 'info',

  // Gossip. A busy machine delays it occasionally; the event loop's delay has a metric of its own.
  'gossip stood still': 'info',
  'gossip slept': 'info',
  'gossip generation raised': 'info',
  'gossip generation not kept': 'warn',
  'no seed answers': 'warn',
  'replica does not answer by UDP': 'warn',
  'two replicas under one name': 'warn',
  'broker record conflict': 'warn',
  'group record conflict': 'warn',
  'topic record conflict': 'warn',
  'topic incarnation conflict': 'warn',
  'topic record refused': 'warn',

  // TLS.
  'certificate loaded': 'info',
  'certificate refused': 'warn',
  'certificate expires': 'warn',
  'connection refused': 'warn',

  // Password of the administrator, and token for the metrics.
  'secret changed': 'info',
  'secret refused': 'warn',

  // Clients.
  login: 'info',
  'login failed': 'warn',
  'access refused': 'warn',
  'access would be refused': 'warn',
  'client refused': 'warn',
  'request failed': 'warn',
  'pull failed': 'warn',

  // Dashboard on the admin port.
  'dashboard login': 'info',
  'dashboard login failed': 'warn',
  'dashboard ended': 'error',

  // Jobs over HTTP.
  'http jobs ended': 'error',

  // Gateway for RocketMQ's own clients.
  'rocketmq port closed': 'warn',
  'rocketmq gateway started': 'info',
  'rocketmq gateway lingers': 'info',
  'rocketmq gateway failed': 'warn',
  'rocketmq gateway cannot verify a broker': 'warn',
  'rocketmq gateway ended': 'warn',
  'message groups are not ordered': 'warn',

  // Automatic actions of the broker.
  'fairness ignored': 'warn',
  'waiting job blocks its key': 'warn',
  'feature level raised': 'info',
  'topic reconciled': 'info',
  'restored topic deleted': 'warn',
  'topic reopened': 'warn',
  'topic seal': 'info',
  'user reconciled': 'info',
  'topic conflict': 'warn',
  'topic not remembered': 'warn',
  'group member expired': 'info',
  'consumer groups expired': 'info',
  'log cut proposed': 'info',
  'log cut': 'info',
  'retention waits': 'info',
  'log not carried on': 'warn',
  'start of the log given up': 'warn',
  'no room for extended retention': 'warn',
  'results deleted early': 'warn',
  'results not packed': 'warn',
  'unconsumed messages deleted': 'warn',
  'backlog older than retention': 'warn',
  'backlog fills the disks': 'warn',
  'new group skips messages': 'info',
  'volume too small': 'warn',
  'disks nearly full, messages refused': 'warn',
  'messages taken again': 'warn',
  'timers not loaded': 'warn',
  'delivery waits': 'warn',
  'transactions discarded': 'warn',
  'pop: messages given up': 'warn',

  // Requests of operators. If one was refused, the field `error` says why.
  'topic put': 'info',
  'topic delete': 'info',
  'offset reset': 'info',
  'message skip': 'info',
  'dead letter replay': 'info',
  'dead letter remove': 'info',
  'delayed message cancel': 'info',
  'job remove': 'info',
  'jobs remove': 'info',
  'job run': 'info',
  'job retries run': 'info',
  'job queue register': 'info',
  'group delete': 'info',
  'consumer group settings': 'info',
  'consumer group pause': 'info',
  'consumer group resume': 'info',
  'consumer group limit': 'info',
  'consumer group end wait': 'info',
  'consumer group fairness': 'info',
  'fairness replaced': 'warn',
  'fairness switched off': 'warn',
  'delayed jobs stranded': 'warn',
  'schedule change': 'info',
  'schedule skip': 'info',
  'transaction ended by hand': 'info',
  'transfer asked for': 'info',
  'replica add asked for': 'info',
  'replica add': 'info',
  'replica remove asked for': 'info',
  'replica remove': 'info',
  'group open': 'info',
  'group drain': 'info',
  'group remove': 'info',
  'group remove forced': 'info',
  'group given up': 'warn',
  'setting changed': 'info',
  'delay levels changed': 'info',
  'quota set': 'info',
  'quota remove': 'info',
  'backlog policy set': 'info',
  'drops clear': 'info',
  'group forget': 'info',
  'dead letters purge': 'info',
  'retention set': 'info',
  'retention remove': 'info',
  'user put': 'info',
  'user delete': 'info',
} as const satisfies Readonly<Record<string, 'info' | 'warn' | 'error' | 'fatal'>>;

export type EventName = keyof typeof EVENTS;

/**
 * A sentence for each event whose name does not say enough; its log line has it in the field `explanation`. Operators
 * match on the names, so these never change. The sentences may.
 */
export const EXPLANATIONS: Readonly<Partial<Record<EventName, string>>> = {
  'standby loads again':
    'The replica deletes its copy of the log, and loads it from the archive. It cannot be promoted meanwhile.',
  'standby rejoins': 'The replica starts again, and follows the other site.',
  'group superseded': 'The broker group stops, because the other site is being promoted or has been.',
  'group reinstated':
    'The broker group serves again, because a promotion was cancelled or an operator has overruled it.',
  'group claimed':
    "The archive now gives this site the broker group, by an operator's decision. The other site stops when it reads that.",
  'handover cancelled': 'The command that began a promotion has not finished it within a minute.',
  'handovers unknown': 'The replica cannot read whether the other site was promoted. It goes on as before.',
  'promotion proved': 'A client has brought the proof that the other site serves this broker group, so it stops here.',
  'archive diverged':
    "The archive has entries that the group's log lacks, so the whole log is uploaded again as another history.",
  'archive mended':
    'The archive had lost the objects between these positions. They are uploaded again; find out what deleted them.',
  'archive incomplete':
    'The replica stops without its last upload. The archive may lack the newest messages until the group has a leader.',
  'archive gap':
    'Retention removed the log between these positions before it was archived. Times that need it cannot be restored.',
  'other voters not noted': 'The list of the other voters could not be saved in meta.json.',
  'derived files written again': 'The disk has space again, and the index files are being saved.',
  'divergence not noted':
    "This log differs from the group's, and that could not be saved in meta.json for the next start.",
  'directory is a copy':
    'The copy may lack acknowledged entries. The replica votes again when it has caught up or all other voters answer.',
  'vote floor waits':
    'This replica may have lost acknowledged entries. It restricts its vote until it has them or all other voters answer.',
  'waits for a majority of the others':
    'This replica can rejoin as a new one only when the others have a leader without it.',
  'meta.json mended': 'meta.json was missing or damaged, and was restored from its copy.',
  'directory not relied upon':
    'The data directory cannot be trusted. It will be quarantined when the other replicas have a leader.',
  'directory set aside': 'The data was quarantined in set-aside/, and this replica rejoins its group as a new one.',
  'former contents removed': 'Quarantined data in set-aside/ was deleted because the disk is short of space.',
  'gossip stood still': 'This process was stalled, so other brokers get more time to answer its probes.',
  'gossip slept':
    'This process was suspended for long, so it does not pass on the brokers that it knows until they are confirmed.',
  'gossip generation not kept': "The counter that orders this broker's starts could not be saved. Gossip continues.",
  'log cut proposed': 'Retention proposed to delete the log before this position.',
  'log cut': 'Retention relocated the messages that are still needed, and trimmed the log before this position.',
  'retention waits': 'Retention cannot delete the oldest segments now. Logged when the reason changes.',
  'start of the log given up':
    'This replica had deleted its oldest segments on a full disk before `raft recover`. Their delayed messages and open transactions are lost, and `ledgermq retention drops` lists the lost backlogs.',
  'results deleted early':
    'Results of jobs were deleted before the end of their retention. Jobs that wait for them become dead letters.',
  'results not packed':
    'Results of jobs could not be copied out of a closed segment. Retention waits for them for ten minutes.',
  'log not carried on':
    'Messages that are still needed could not be relocated, so the log was not trimmed at this position.',
  'messages taken again': 'The disks have enough space again, and sends are accepted.',
  'delivery waits': 'Messages that are due could not be delivered to their queues. The leader will retry.',
  'pop: messages given up': 'Popped messages that were not acknowledged were moved to the dead letters of their group.',
};

/** Fields of an event: names, numbers and reasons, never bytes of messages. */
export type EventFields = Readonly<Record<string, string | number>>;

/** Takes an event of a replica. It becomes one line of the log. */
export type ReportEvent = (name: EventName, fields: EventFields) => void;
