// mload: closed-loop MQTT 3.1.1 load generator (one thread, epoll).
// modes: fanout (all subs on one topic), p2p (pub i -> sub i % S), conn (connect rate). -k: persistent sessions.
// -p: the subscribers' ports, -x: the publishers' ports, -B: the broker's process ids, -r: messages per second.
// -S, -P: subscribers and publishers, -q: QoS, -A: delay of each subscriber's PUBACK in ms, -W, -d: seconds of warm-up and measurement.
// -w: deliveries in flight, -l: payload bytes, -f: topic prefix, -G: seconds between the last SUBACK and the first PUBLISH.
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <stdint.h>
#include <unistd.h>
#include <fcntl.h>
#include <errno.h>
#include <time.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <arpa/inet.h>
#include <sys/resource.h>
static int bp[64], nbp = 0;
static double warmup = 0.6, gap = 0.15;
static double pcpu(int pid) {
  char f[64], b[2048];
  sprintf(f, "/proc/%d/stat", pid);
  FILE *h = fopen(f, "r");
  if (!h)
    return 0;
  int n = fread(b, 1, 2047, h);
  fclose(h);
  if (n <= 0)
    return 0;
  b[n] = 0;
  char *q = strrchr(b, ')');
  unsigned long u = 0, s = 0;
  sscanf(q + 2, "%*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %lu %lu", &u, &s);
  return (u + s) / (double)sysconf(_SC_CLK_TCK);
}
static double bcpu(void) {
  double t = 0;
  for (int i = 0; i < nbp; i++)
    t += pcpu(bp[i]);
  return t;
}
static double ocpu(void) {
  FILE *h = fopen("/proc/stat", "r");
  double v[8] = {0};
  if (!h)
    return 0;
  if (fscanf(h, "cpu %lf %lf %lf %lf %lf %lf %lf %lf", v, v + 1, v + 2, v + 3, v + 4, v + 5, v + 6, v + 7) < 8) {
  }
  fclose(h);
  return (v[0] + v[1] + v[2] + v[5] + v[6] + v[7]) / sysconf(_SC_CLK_TCK);
}
static double mycpu(void) {
  struct rusage r;
  getrusage(RUSAGE_SELF, &r);
  return r.ru_utime.tv_sec + r.ru_stime.tv_sec + (r.ru_utime.tv_usec + r.ru_stime.tv_usec) * 1e-6;
}
static double now() {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec + t.tv_nsec * 1e-9;
}
typedef struct {
  int fd;
  int sub;
  int idx;
  int state; /*0 wait connack 1 wait suback 2 ready*/
  uint8_t *in;
  int inlen, incap;
  uint8_t *out;
  int outlen, outoff, outcap;
  uint16_t pid;
  int unacked;
  int epout;
  long tx;
} C;
static int S = 1, P = 1, Q = 0, L = 256, W = 1000, mode = 0, nports = 1, ports[1024] = {1883}, pports_n = 0, pports[1024];
static int persistent = 0;
static const char *host = "127.0.0.1";
static double dur = 5, rate = 0;
static const char *pfx = "b";
static int ep;
static C *cs;
static long recvd = 0, sent = 0, acked = 0, ready = 0, closed = 0;
static double *lat;
static long nlat = 0, caplat = 4000000;
static void want(C *c, int o) {
  if (c->epout == o)
    return;
  c->epout = o;
  struct epoll_event e = {.events = EPOLLIN | (o ? EPOLLOUT : 0), .data.ptr = c};
  epoll_ctl(ep, EPOLL_CTL_MOD, c->fd, &e);
}
static void flush_(C *c) {
  while (c->outoff < c->outlen) {
    int n = write(c->fd, c->out + c->outoff, c->outlen - c->outoff);
    if (n < 0) {
      if (errno == EAGAIN) {
        want(c, 1);
        return;
      }
      closed++;
      c->outoff = c->outlen;
      return;
    }
    c->outoff += n;
  }
  c->outoff = c->outlen = 0;
  want(c, 0);
}
static uint8_t *resv(C *c, int n) {
  if (c->outlen + n > c->outcap) {
    c->outcap = (c->outlen + n) * 2;
    c->out = realloc(c->out, c->outcap);
  }
  uint8_t *p = c->out + c->outlen;
  c->outlen += n;
  return p;
}
static int vl(uint8_t *p, int n) {
  int i = 0;
  do {
    p[i] = n % 128;
    n /= 128;
    if (n)
      p[i] |= 128;
    i++;
  } while (n);
  return i;
}
static void conn_pkt(C *c) {
  char id[64];
  int il = sprintf(id, "%s-%c%d-%d", pfx, c->sub ? 's' : 'p', c->idx, getpid());
  int rl = 10 + 2 + il;
  uint8_t h[5];
  int hn = vl(h, rl);
  uint8_t *p = resv(c, 1 + hn + rl);
  *p++ = 0x10;
  memcpy(p, h, hn);
  p += hn;
  memcpy(p, "\0\4MQTT\4\2\0\0", 10);
  if (persistent)
    p[7] = 0;
  p += 10;
  *p++ = il >> 8;
  *p++ = il;
  memcpy(p, id, il);
}
static int topic(char *t, int i) {
  if (mode == 0)
    return sprintf(t, "%s/fan", pfx);
  return sprintf(t, "%s/dev/%d/temp", pfx, i % S);
}
static void sub_pkt(C *c) {
  char t[64];
  int tl = topic(t, c->idx);
  int rl = 2 + 2 + tl + 1;
  uint8_t *p = resv(c, 2 + rl);
  *p++ = 0x82;
  *p++ = rl;
  *p++ = 0;
  *p++ = 1;
  *p++ = tl >> 8;
  *p++ = tl;
  memcpy(p, t, tl);
  p += tl;
  *p = Q;
}
static void pub_pkt(C *c) {
  char t[64];
  int tl = topic(t, c->idx);
  int rl = 2 + tl + (Q ? 2 : 0) + L;
  uint8_t h[5];
  int hn = vl(h, rl);
  uint8_t *p = resv(c, 1 + hn + rl);
  *p++ = 0x30 | (Q << 1);
  memcpy(p, h, hn);
  p += hn;
  *p++ = tl >> 8;
  *p++ = tl;
  memcpy(p, t, tl);
  p += tl;
  if (Q) {
    if (++c->pid == 0)
      c->pid = 1;
    *p++ = c->pid >> 8;
    *p++ = c->pid;
    c->unacked++;
  }
  double d = now();
  memset(p, 'x', L);
  if (L >= 8)
    memcpy(p, &d, 8);
  c->tx++;
  sent++;
}
// Delayed PUBACKs, oldest first.
enum { DELAYED_MAX = 1 << 20 };
static struct { C *client; double due; uint8_t id[2]; } delayed[DELAYED_MAX];
static long delayed_first, delayed_end;
static double ack_delay;
static void delay_ack(C *c, uint8_t *id) {
  long at = delayed_end++ % DELAYED_MAX;
  delayed[at].client = c;
  delayed[at].due = now() + ack_delay;
  memcpy(delayed[at].id, id, 2);
}
static void send_due_acks(void) {
  while (delayed_first < delayed_end && delayed[delayed_first % DELAYED_MAX].due <= now()) {
    long at = delayed_first++ % DELAYED_MAX;
    uint8_t packet[] = {0x40, 2, delayed[at].id[0], delayed[at].id[1]};
    memcpy(resv(delayed[at].client, 4), packet, 4);
    flush_(delayed[at].client);
  }
}
static void handle(C *c, uint8_t *p, int type, int flags, int rl) {
  switch (type) {
  case 2:
    if (p[1]) {
      fprintf(stderr, "connack %d\n", p[1]);
      exit(2);
    }
    if (c->sub) {
      sub_pkt(c);
      c->state = 1;
    } else {
      c->state = 2;
      ready++;
    }
    break;
  case 9:
    if (p[2] & 0x80) {
      fprintf(stderr, "suback fail\n");
      exit(2);
    }
    c->state = 2;
    ready++;
    break;
  case 3: {
    recvd++;
    int tl = p[0] << 8 | p[1];
    int q = (flags >> 1) & 3;
    int off = 2 + tl + (q ? 2 : 0);
    if (q == 1 && ack_delay > 0) {
      delay_ack(c, p + 2 + tl);
    } else if (q == 1) {
      uint8_t *o = resv(c, 4);
      o[0] = 0x40;
      o[1] = 2;
      o[2] = p[2 + tl];
      o[3] = p[3 + tl];
    } else if (q == 2) {
      uint8_t *o = resv(c, 4);
      o[0] = 0x50;
      o[1] = 2;
      o[2] = p[2 + tl];
      o[3] = p[3 + tl];
    }
    if (L >= 8 && nlat < caplat) {
      double d;
      memcpy(&d, p + off, 8);
      lat[nlat++] = now() - d;
    }
    break;
  }
  case 4:
    c->unacked--;
    acked++;
    break;
  case 5: {
    uint8_t *o = resv(c, 4);
    o[0] = 0x62;
    o[1] = 2;
    o[2] = p[0];
    o[3] = p[1];
    break;
  }
  case 6: {
    uint8_t *o = resv(c, 4);
    o[0] = 0x70;
    o[1] = 2;
    o[2] = p[0];
    o[3] = p[1];
    break;
  }
  case 7:
    c->unacked--;
    acked++;
    break;
  default:
    break;
  }
}
static void rd(C *c) {
  for (;;) {
    if (c->incap - c->inlen < 65536) {
      c->incap = c->incap ? c->incap * 2 : 131072;
      c->in = realloc(c->in, c->incap);
    }
    int n = read(c->fd, c->in + c->inlen, c->incap - c->inlen);
    if (n == 0 || (n < 0 && errno != EAGAIN)) {
      closed++;
      epoll_ctl(ep, EPOLL_CTL_DEL, c->fd, 0);
      return;
    }
    if (n < 0)
      break;
    c->inlen += n;
    int o = 0;
    while (c->inlen - o >= 2) {
      int i = 1, m = 0, sh = 0;
      int ok = 0;
      while (o + i < c->inlen && i < 5) {
        m |= (c->in[o + i] & 127) << sh;
        sh += 7;
        if (!(c->in[o + i] & 128)) {
          ok = 1;
          i++;
          break;
        }
        i++;
      }
      if (!ok)
        break;
      if (c->inlen - o < i + m)
        break;
      handle(c, c->in + o + i, c->in[o] >> 4, c->in[o] & 15, m);
      o += i + m;
    }
    memmove(c->in, c->in + o, c->inlen - o);
    c->inlen -= o;
    if (n < 65536)
      break;
  }
  if (c->outlen)
    flush_(c);
}
static int cmp(const void *a, const void *b) {
  double x = *(double *)a, y = *(double *)b;
  return x < y ? -1 : x > y;
}
static void poll_(int ms) {
  send_due_acks();
  struct epoll_event ev[512];
  int n = epoll_wait(ep, ev, 512, ms);
  for (int i = 0; i < n; i++) {
    C *c = ev[i].data.ptr;
    if (ev[i].events & EPOLLOUT)
      flush_(c);
    if (ev[i].events & (EPOLLIN | EPOLLHUP | EPOLLERR))
      rd(c);
  }
}
static void open_(C *c, int port) {
  c->fd = socket(AF_INET, SOCK_STREAM, 0);
  struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons(port)};
  inet_pton(AF_INET, host, &a.sin_addr);
  if (connect(c->fd, (void *)&a, sizeof a)) {
    perror("connect");
    exit(2);
  }
  int one = 1;
  setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
  fcntl(c->fd, F_SETFL, O_NONBLOCK);
  struct epoll_event e = {.events = EPOLLIN, .data.ptr = c};
  epoll_ctl(ep, EPOLL_CTL_ADD, c->fd, &e);
  conn_pkt(c);
  flush_(c);
}
int main(int ac, char **av) {
  int o;
  while ((o = getopt(ac, av, "S:P:q:l:w:m:p:x:d:r:f:B:W:G:A:k")) != -1)
    switch (o) {
    case 'S':
      S = atoi(optarg);
      break;
    case 'P':
      P = atoi(optarg);
      break;
    case 'q':
      Q = atoi(optarg);
      break;
    case 'l':
      L = atoi(optarg);
      break;
    case 'w':
      W = atoi(optarg);
      break;
    case 'm':
      mode = !strcmp(optarg, "p2p") ? 1 : !strcmp(optarg, "conn") ? 2 : 0;
      break;
    case 'p':
      nports = 0;
      for (char *t = strtok(optarg, ","); t; t = strtok(0, ","))
        ports[nports++] = atoi(t);
      break;
    case 'x':
      for (char *t = strtok(optarg, ","); t; t = strtok(0, ","))
        pports[pports_n++] = atoi(t);
      break;
    case 'd':
      dur = atof(optarg);
      break;
    case 'r':
      rate = atof(optarg);
      break;
    case 'f':
      pfx = optarg;
      break;
    case 'W':
      warmup = atof(optarg);
      break;
    case 'k':
      persistent = 1;
      break;
    case 'A':
      ack_delay = atof(optarg) / 1000;
      break;
    case 'G':
      gap = atof(optarg);
      break;
    case 'B':
      for (char *t = strtok(optarg, ","); t; t = strtok(0, ","))
        if (nbp < 64)
          bp[nbp++] = atoi(t);
      break;
    }
  if (!pports_n) {
    memcpy(pports, ports, sizeof ports);
    pports_n = nports;
  }
  ep = epoll_create1(0);
  cs = calloc(S + P, sizeof(C));
  lat = malloc(caplat * sizeof(double));
  double t0 = now(), cpu0 = bcpu();
  // At most 64 handshakes are open: more overflow Mosquitto's listen backlog of 100, and a SYN retry costs a second.
  for (int i = 0; i < S + P; i++) {
    C *c = cs + i;
    c->sub = i < S;
    c->idx = c->sub ? i : i - S;
    while (i - ready >= 64 && now() - t0 < 60)
      poll_(10);
    open_(c, c->sub ? ports[c->idx % nports] : pports[c->idx % pports_n]);
    poll_(0);
  }
  while (ready < S + P && now() - t0 < 60)
    poll_(10);
  double tc = now() - t0;
  if (ready < S + P) {
    fprintf(stderr, "only %ld ready\n", ready);
    return 2;
  }
  if (mode == 2) {
    double used = bcpu() - cpu0;
    printf("clients=%d recv/s=%.0f broker=%.2f percore=%.0f\n", S + P, (S + P) / tc, used / tc, used > 0 ? (S + P) / used : 0);
    return 0;
  }
  double tw = now();
  while (now() - tw < gap)
    poll_(10);
  int fan = mode == 0 ? S : 1;
  double start = now(), warm = start + warmup, end = start + warmup + dur;
  long r0 = 0, s0 = 0;
  double b0 = 0, o0 = 0, c0 = 0;
  int measuring = 0;
  double m0 = 0;
  int k = 0;
  while (now() < end) {
    if (!measuring && now() >= warm) {
      measuring = 1;
      r0 = recvd;
      s0 = sent;
      nlat = 0;
      m0 = now();
      b0 = bcpu();
      o0 = ocpu();
      c0 = mycpu();
    }
    long out = sent * fan - recvd;
    long budget = W - out;
    if (rate > 0) {
      double allow = rate * (now() - start) - sent;
      if (allow < budget)
        budget = allow;
    }
    int burst = 0;
    while (budget > 0 && burst < 256) {
      C *c = cs + S + (k++ % P);
      if (c->outlen - c->outoff > 1 << 20)
        break;
      pub_pkt(c);
      budget -= fan;
      burst++;
    }
    if (burst)
      for (int i = 0; i < P; i++)
        if (cs[S + i].outlen && !cs[S + i].epout)
          flush_(cs + S + i);
    poll_(budget > 0 ? 0 : 1);
  }
  double T = now() - m0, B = (bcpu() - b0) / T, G = (mycpu() - c0) / T, O = (ocpu() - o0) / T - B - G;
  long R = recvd - r0, SN = sent - s0;
  double te = now();
  while (now() - te < 2 && recvd < sent * fan)
    poll_(10);
  qsort(lat, nlat, sizeof(double), cmp);
  printf("subs=%d pubs=%d qos=%d size=%d win=%d pub/s=%.0f recv/s=%.0f lost=%ld closed=%ld p50=%.3fms p99=%.3fms max=%.3fms "
         "conn=%.2fs broker=%.4f gen=%.2f other=%.2f percore=%.0f\n",
         S, P, Q, L, W, SN / T, R / T, sent * fan - recvd, closed, nlat ? lat[nlat / 2] * 1e3 : 0,
         nlat ? lat[(long)(nlat * .99)] * 1e3 : 0, nlat ? lat[nlat - 1] * 1e3 : 0, tc, B, G, O, B > 0 ? R / T / B : 0);
}
