/*
 * What a replicated log could do on this machine if it had no messages, checksums, indexes or elections.
 *
 * A client sends groups to a leader, which passes them on to two followers; each is a process, and they talk over loopback. Every replica
 * has one durable write in flight, with all groups that have arrived. A group is acknowledged when two replicas have written it.
 * All progress is told as a count of groups. A process ends when one of its connections closes.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

constexpr int MESSAGE_BYTES = 1024;
constexpr int REPLICAS = 3;
/* Groups in a replica's memory. A replica whose disk is this far behind stops reading. */
constexpr uint64_t SLOTS = 128;
/* Size of a sparse file, more than a measurement fills. */
constexpr uint64_t SPARSE_BYTES = 256ULL << 30;
constexpr size_t BLOCK_BYTES = 4096;
constexpr size_t MAX_SAMPLES = 1 << 24;

/* Whole blocks. Set once, before the processes start. */
static size_t group_bytes;

struct settings {
  const char *directory, *mode;
  uint64_t group_messages, groups_in_flight;
  /* 0: write into holes. */
  uint64_t recycled_groups;
  bool is_direct;
  double warmup_s, measured_s;
};

struct replica {
  int file, progress_socket;
  uint64_t file_groups;
  char *slots;
  pthread_mutex_t lock;
  pthread_cond_t changed;
  uint64_t received, durable;
};

/* The two ends of a TCP connection. */
struct link {
  int near, far;
};

struct commit_sockets {
  int progress[REPLICAS], client;
};

static void require(bool holds, const char *what) {
  if (holds) return;
  perror(what);
  _exit(1);
}

static uint64_t smaller(uint64_t left, uint64_t right) { return left < right ? left : right; }
static uint64_t larger(uint64_t left, uint64_t right) { return left > right ? left : right; }

static double now_s() {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

/* Aligned for direct writes, and not zeros, which some disks do not store. */
static char *allocate_groups(size_t count) {
  char *memory = aligned_alloc(BLOCK_BYTES, count * group_bytes);
  require(memory != nullptr, "memory");
  return memset(memory, 'a', count * group_bytes);
}

static struct link open_link() {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  struct sockaddr *generic = (struct sockaddr *)&address;
  socklen_t length = sizeof address;
  int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  require(bind(listener, generic, length) == 0 && listen(listener, 1) == 0 && getsockname(listener, generic, &length) == 0, "listen");
  struct link link = {.near = socket(AF_INET, SOCK_STREAM, 0)};
  require(connect(link.near, generic, length) == 0 && (link.far = accept(listener, nullptr, nullptr)) >= 0, "connect");
  close(listener);
  setsockopt(link.near, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  setsockopt(link.far, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  return link;
}

static void send_or_end(int socket, const void *bytes, size_t length) {
  if (send(socket, bytes, length, 0) != (ssize_t)length) _exit(1);
}

static void receive_or_end(int socket, void *bytes, size_t length) {
  if (recv(socket, bytes, length, MSG_WAITALL) != (ssize_t)length) _exit(1);
}

static void write_groups(int file, const char *bytes, uint64_t count, uint64_t at) {
  /* A short write sets no error, and means a full disk. */
  errno = ENOSPC;
  require(pwrite(file, bytes, count * group_bytes, at * group_bytes) == (ssize_t)(count * group_bytes), "write");
}

/* The file has no name afterwards, so that its space is free however the program ends. */
static int create_log(const struct settings *settings) {
  char path[4096];
  snprintf(path, sizeof path, "%s/log", settings->directory);
  int file = open(path, O_WRONLY | O_CREAT | O_EXCL | (settings->is_direct ? O_DIRECT : 0), 0600);
  require(file >= 0, settings->is_direct ? "open for direct writes (LIMIT_WRITES=buffered does without)" : path);
  unlink(path);
  if (settings->recycled_groups == 0) require(ftruncate(file, SPARSE_BYTES) == 0, "truncate");
  char *filler = allocate_groups(SLOTS);
  for (uint64_t at = 0; at < settings->recycled_groups; at += SLOTS)
    write_groups(file, filler, smaller(SLOTS, settings->recycled_groups - at), at);
  free(filler);
  require(fsync(file) == 0, "sync");
  return file;
}

static void *write_log(void *argument) {
  struct replica *replica = argument;
  for (uint64_t durable = 0;;) {
    pthread_mutex_lock(&replica->lock);
    replica->durable = durable;
    pthread_cond_broadcast(&replica->changed);
    while (replica->received == durable) pthread_cond_wait(&replica->changed, &replica->lock);
    uint64_t received = replica->received;
    pthread_mutex_unlock(&replica->lock);
    while (durable < received) {
      uint64_t slot = durable % SLOTS, at = durable % replica->file_groups;
      uint64_t count = smaller(received - durable, smaller(SLOTS - slot, replica->file_groups - at));
      write_groups(replica->file, replica->slots + slot * group_bytes, count, at);
      durable += count;
    }
    require(fdatasync(replica->file) == 0, "sync");
    send_or_end(replica->progress_socket, &durable, sizeof durable);
  }
  return nullptr;
}

/* Receives groups from `source`, and gives each to the disk and to the followers. */
[[noreturn]] static void run_replica(const struct settings *settings, int file, int source, int progress_socket, const int *followers, int count) {
  struct replica replica = {
      .file = file,
      .progress_socket = progress_socket,
      .file_groups = settings->recycled_groups == 0 ? SPARSE_BYTES / group_bytes : settings->recycled_groups,
      .slots = allocate_groups(SLOTS),
      .lock = PTHREAD_MUTEX_INITIALIZER,
      .changed = PTHREAD_COND_INITIALIZER,
  };
  pthread_t writer;
  require(pthread_create(&writer, nullptr, write_log, &replica) == 0, "thread");
  for (;;) {
    char *group = replica.slots + replica.received % SLOTS * group_bytes;
    receive_or_end(source, group, group_bytes);
    pthread_mutex_lock(&replica.lock);
    replica.received++;
    pthread_cond_broadcast(&replica.changed);
    while (replica.received - replica.durable == SLOTS) pthread_cond_wait(&replica.changed, &replica.lock);
    pthread_mutex_unlock(&replica.lock);
    for (int at = 0; at < count; at++) send_or_end(followers[at], group, group_bytes);
  }
}

/* Tells the client the median of the replicas' progress. */
static void *commit(void *argument) {
  const struct commit_sockets *sockets = argument;
  struct pollfd watched[REPLICAS];
  uint64_t durable[REPLICAS] = {0}, committed = 0;
  for (int at = 0; at < REPLICAS; at++) watched[at] = (struct pollfd){.fd = sockets->progress[at], .events = POLLIN};
  while (poll(watched, REPLICAS, -1) > 0) {
    for (int at = 0; at < REPLICAS; at++)
      if (watched[at].revents != 0) receive_or_end(watched[at].fd, &durable[at], sizeof durable[at]);
    uint64_t median = larger(smaller(durable[0], durable[1]), smaller(larger(durable[0], durable[1]), durable[2]));
    if (median > committed) send_or_end(sockets->client, &median, sizeof median);
    committed = median;
  }
  _exit(1);
}

/* Starts the followers as its children, so that no other process has an end of their connections. */
[[noreturn]] static void run_leader(const struct settings *settings, const int files[REPLICAS], int client) {
  struct commit_sockets sockets = {.client = client};
  for (int at = 1; at < REPLICAS; at++) {
    struct link link = open_link();
    sockets.progress[at] = link.near;
    pid_t child = fork();
    require(child >= 0, "fork");
    if (child == 0) {
      close(client);
      for (int other = 1; other <= at; other++) close(sockets.progress[other]);
      run_replica(settings, files[at], link.far, link.far, nullptr, 0);
    }
    close(link.far);
  }
  struct link own = open_link();
  sockets.progress[0] = own.near;
  pthread_t committer;
  require(pthread_create(&committer, nullptr, commit, &sockets) == 0, "thread");
  run_replica(settings, files[0], client, own.far, sockets.progress + 1, REPLICAS - 1);
}

static int ascending(const void *left, const void *right) {
  double difference = *(const double *)left - *(const double *)right;
  return (difference > 0) - (difference < 0);
}

static void print_result(const struct settings *settings, double *latencies_s, size_t count) {
  errno = ETIMEDOUT;
  require(count > 0, "no group was acknowledged during the measurement");
  qsort(latencies_s, count, sizeof *latencies_s, ascending);
  double bytes_per_s = (double)count * settings->group_messages * MESSAGE_BYTES / settings->measured_s;
  printf("{\"peer\":\"limit-%s\",\"mode\":\"%s\",\"msg_bytes\":%d,\"msgs_per_s\":%.0f,\"mb_per_s\":%.2f,"
         "\"p50_ms\":%.3f,\"p99_ms\":%.3f,\"max_ms\":%.3f,\"errors\":0,\"seconds\":%.3f}\n",
         settings->recycled_groups == 0 ? "holes" : "recycled", settings->mode, MESSAGE_BYTES, bytes_per_s / MESSAGE_BYTES,
         bytes_per_s / 1e6, latencies_s[count / 2] * 1e3, latencies_s[count * 99 / 100] * 1e3, latencies_s[count - 1] * 1e3,
         settings->measured_s);
}

static void run_client(const struct settings *settings, int leader) {
  const char *group = allocate_groups(1);
  double *sent_s = calloc(settings->groups_in_flight, sizeof *sent_s), *latencies_s = calloc(MAX_SAMPLES, sizeof *latencies_s);
  require(sent_s != nullptr && latencies_s != nullptr, "memory");
  double from_s = now_s() + settings->warmup_s, until_s = from_s + settings->measured_s;
  size_t samples = 0;
  for (uint64_t sent = 0, acknowledged = 0, committed; now_s() < until_s;) {
    for (; sent - acknowledged < settings->groups_in_flight; sent++) {
      sent_s[sent % settings->groups_in_flight] = now_s();
      send_or_end(leader, group, group_bytes);
    }
    receive_or_end(leader, &committed, sizeof committed);
    for (double at_s = now_s(); acknowledged < committed; acknowledged++)
      if (at_s >= from_s && at_s < until_s && samples < MAX_SAMPLES)
        latencies_s[samples++] = at_s - sent_s[acknowledged % settings->groups_in_flight];
  }
  print_result(settings, latencies_s, samples);
}

int main(int count, char **arguments) {
  if (count != 9 || atoi(arguments[3]) < 1 || atoi(arguments[4]) < 1 || atoi(arguments[5]) < 0) {
    fprintf(stderr, "usage: replicate DIRECTORY MODE GROUP_MESSAGES GROUPS_IN_FLIGHT RECYCLED_MIB direct|buffered WARMUP_S MEASURED_S\n");
    return 2;
  }
  group_bytes = ((size_t)atoi(arguments[3]) * MESSAGE_BYTES + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
  const struct settings settings = {
      .directory = arguments[1],
      .mode = arguments[2],
      .group_messages = atoi(arguments[3]),
      .groups_in_flight = atoi(arguments[4]),
      .recycled_groups = (uint64_t)atoi(arguments[5]) * 1024 * 1024 / group_bytes,
      .is_direct = strcmp(arguments[6], "buffered") != 0,
      .warmup_s = atof(arguments[7]),
      .measured_s = atof(arguments[8]),
  };
  signal(SIGPIPE, SIG_IGN);
  /* Every replica inherits the writing end, so the pipe closes when the last one has ended. */
  int files[REPLICAS], running[2];
  for (int at = 0; at < REPLICAS; at++) files[at] = create_log(&settings);
  require(pipe(running) == 0, "pipe");
  struct link link = open_link();
  pid_t leader = fork();
  require(leader >= 0, "fork");
  if (leader == 0) {
    close(link.near);
    run_leader(&settings, files, link.far);
  }
  close(link.far);
  close(running[1]);
  run_client(&settings, link.near);
  close(link.near);
  char nothing;
  require(read(running[0], &nothing, 1) == 0 && waitpid(leader, nullptr, 0) == leader, "wait");
  return 0;
}
