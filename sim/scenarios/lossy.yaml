# Packet loss: TCP retransmits each lost packet, which delays the data behind it.
nodes: 20
profile: three-zones
loss: [0, 0.001, 0.01, 0.05]
