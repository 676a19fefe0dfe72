"""Uses each kind of timer and a signalfd. It must print the same on Linux and in the simulation."""
import ctypes
import os
import select
import signal
import socket
import struct
import threading

libc = ctypes.CDLL(None)
SOON = struct.pack("4q", 0, 0, 0, 50_000_000)

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM, signal.SIGUSR1, signal.SIGUSR2])
signal.alarm(100)
print("left", signal.alarm(0))
signal.setitimer(signal.ITIMER_REAL, 0.05, 0.05)
print("ticks", [signal.sigwait([signal.SIGALRM]).name for _ in range(3)], signal.setitimer(signal.ITIMER_REAL, 0)[1])

timer = libc.timerfd_create(1, 0)
print("unarmed", select.select([timer], [], [], 0.05)[0])
libc.timerfd_settime(timer, 0, SOON, None)
print("expiries", struct.unpack("q", os.read(timer, 8)))

signals, poll = libc.signalfd(-1, struct.pack("16Q", 1 << signal.SIGUSR1 - 1, *[0] * 15), 0), select.epoll()
poll.register(signals, select.EPOLLIN)
print("quiet", poll.poll(0.05), flush=True)
if os.fork() == 0:
    select.select([], [], [], 0.05)
    os.kill(os.getppid(), signal.SIGUSR1)
    os._exit(0)
print("signalled", len(poll.poll()), struct.unpack_from("I", os.read(signals, 128)), poll.poll(0))

signal.signal(signal.SIGUSR2, lambda *_: print("handled"))
os.kill(os.getpid(), signal.SIGUSR2)
print("ppoll", libc.ppoll(None, 0, None, struct.pack("16Q", 1 << signal.SIGALRM - 1, *[0] * 15)))

fired, handle = threading.Event(), ctypes.c_void_p()
function = ctypes.CFUNCTYPE(None, ctypes.c_void_p)(lambda _: fired.set())
libc.timer_create(1, struct.pack("Qii6Q", 0, 0, 2, ctypes.cast(function, ctypes.c_void_p).value, *[0] * 5), ctypes.byref(handle))
libc.timer_settime(handle, 0, SOON, None)
print("thread", fired.wait(30))

one, other = socket.socketpair()
one.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("2q", 0, 50_000))
print("timeout", libc.recv(one.fileno(), bytes(1), 1, 0))
