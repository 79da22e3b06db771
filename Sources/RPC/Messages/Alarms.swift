// Extensions of the generated Maintenance.Alarm messages.

extension AlarmMember: CustomStringConvertible {
  /// etcd's name of the alarm: NONE, NOSPACE, CORRUPT, or the number of one that this release does not know.
  public var name: String {
    switch alarm {
    case 0: "NONE"
    case 1: "NOSPACE"
    case 2: "CORRUPT"
    default: "\(alarm)"
    }
  }

  /// The alarm as etcd prints it: protobuf's compact text format, with a space after each non-default field.
  public var description: String {
    (memberID == 0 ? "" : "memberID:\(memberID) ") + (alarm == 0 ? "" : "alarm:\(name) ")
  }
}

extension AlarmRequest {
  package init(_ action: Action = .get, _ member: AlarmMember = AlarmMember()) {
    self.init()
    rawAction = action.rawValue
    memberID = member.memberID
    alarm = member.alarm
  }

  /// The member and alarm type that the request names.
  package var member: AlarmMember { AlarmMember(memberID: memberID, alarm: alarm) }
}
